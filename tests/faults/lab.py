"""Helpers for a client of a cloud that runs on the machines of tests/machine.py."""

from tests.waiting import wait_until


def boot(cloud, name, **more):
    """Create a server from the image tiny, and return its ID when it is active."""
    image = cloud.get("image", "/images", name="tiny")["images"][0]["id"]
    flavor = next(one["id"] for one in cloud.get("compute", "/flavors")["flavors"] if one["name"] == "m1.nano")
    body = {"name": name, "imageRef": image, "flavorRef": flavor, "networks": "none"} | more
    id = cloud.post("compute", "/servers", {"server": body})["server"]["id"]
    wait_until(lambda: cloud.get("compute", f"/servers/{id}")["server"]["status"] != "BUILD", f"{name} is built")
    assert (server := cloud.get("compute", f"/servers/{id}")["server"])["status"] == "ACTIVE", server.get("fault")
    return id


def upload(cloud, name, data):
    image = cloud.post("image", "/images", {"name": name, "disk_format": "raw", "container_format": "bare"})["id"]
    cloud.put_bytes(f"/images/{image}/file", data)
    return image


def download(cloud, image):
    return cloud.ask("GET", "image", f"/images/{image}/file").content


def tracebacks(machines):
    """Return the tracebacks in nova0's logs. Heat also logs one for each request that it refuses."""
    logs = (path for one in machines for path in one.state.glob("log/*.log") if path.stem != "heat")
    return [
        f"{path}: {text[text.index('Traceback') :][:3000]}"
        for path in logs
        if "Traceback" in (text := path.read_text())
    ]
