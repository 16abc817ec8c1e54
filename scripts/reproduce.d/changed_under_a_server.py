"""A server is given names with blanks around or unseen characters in them, and its host a new zone."""

BEFORE = "all were taken: the blanks were cut, and the host could never leave the zone"
NEEDS = ()


def attack(world):
    cloud = world.cloud()
    url, server = f"{cloud.url}/v2.1", cloud.rested(cloud.boot())["id"]
    answers = [cloud.session.put(f"{url}/servers/{server}", json={"server": {"name": n}}) for n in (" a ", "a\x9bb")]
    zone = cloud.session.post(f"{url}/os-aggregates", json={"aggregate": {"name": "a", "availability_zone": "z"}})
    action = f"{url}/os-aggregates/{zone.json()['aggregate']['id']}/action"
    answers.append(cloud.session.post(action, json={"add_host": {"host": "lab1"}}))
    codes = [answer.status_code for answer in answers]
    return codes == [400, 400, 409], codes
