"""The stock client sets a quota, an MTU and a project's property, and takes a subnet's pools away."""

BEFORE = "400 for the first two; the property and the change of pools were dropped in silence"
NEEDS = ("root", "clients")


def attack(world):
    answer = world.shell(r"""
        up; openstack quota set --networks 3 demo; openstack network create --mtu 1300 n -f value -c mtu
        openstack project create --property color=red p >/dev/null; openstack project show p -f value -c color
        subnet=$(openstack network show private -f yaml -c subnets | awk 'END { print $NF }')
        openstack subnet set --no-allocation-pool $subnet; openstack subnet show $subnet -f value -c allocation_pools
    """)
    return answer.split() == ["1300", "red", "[]"], answer
