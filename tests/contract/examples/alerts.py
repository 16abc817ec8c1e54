from tests.contract.example import unique
from tests.ports import free_port


def destination(tenant):
    """Nothing listens at the URL, so a refused connection shows that the URL can still be decrypted."""
    admin, path = tenant.lab.admin, "/nova0/v1/alert-destinations"
    if not (known := admin.call("GET", path)["alert_destinations"]):
        body = {"alert_destination": {"url": f"http://127.0.0.1:{free_port()}/", "name": unique()}}
        known = [admin.call("POST", path, body)["alert_destination"]]
        admin.call("PATCH", f"{path}/{known[0]['id']}", {"alert_destination": {"mute_s": 86_400}})
    return lambda: tenant.lab.admin.call("POST", f"{path}/{known[0]['id']}/test")


SETTINGS = {"alert destination": destination}
