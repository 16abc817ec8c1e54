"""Two clients change one network, the second with If-Match of the revision that it saw."""

BEFORE = "200, and the first one's change was overwritten"
NEEDS = ()


def attack(world):
    cloud = world.cloud()
    url = f"{cloud.url}/network/v2.0/networks/{cloud.network}"
    seen = {"If-Match": f"revision_number={cloud.session.get(url).json()['network']['revision_number']}"}
    codes = [cloud.session.put(url, json={"network": {"name": name}}, headers=seen).status_code for name in "ab"]
    name = cloud.session.get(url).json()["network"]["name"]
    return (codes, name) == ([200, 412], "a"), f"{codes}, its name is {name!r}"
