"""The activity log on the Events screen and in a server's History tab, in Chromium."""

import json
import re

from playwright.sync_api import expect


def application_image(cloud, digest):
    body = {"name": "app", "disk_format": "raw", "container_format": "docker", "img_oci_digest": f"sha256:{digest}"}
    body |= {"img_oci_config": json.dumps({"Cmd": ["serve"]}), "img_oci_source": "docker://registry.test/app:latest"}
    image = cloud.ask("POST", "/image/v2/images", body)["id"]
    headers = {"Content-Type": "application/octet-stream"}
    cloud.session.put(f"{cloud.url}/image/v2/images/{image}/file", bytes(512), headers=headers).raise_for_status()
    return image


def test_the_events_screen_and_the_history_say_who_acted(cloud, visit):
    cloud.image = application_image(cloud, "1")
    server, tab = cloud.running("<b>web"), visit()
    tab.go("events")
    expect(tab.row("Join the cloud")).to_contain_text(re.compile("host lab1.*nova0.*Done"))
    expect(tab.row("Launch")).to_contain_text(re.compile("server <b>web.*admin.*Done"))
    body = {"server_id": server, "image_id": application_image(cloud, "2"), "watch_s": 1}
    cloud.ask("POST", "/nova0/v1/operations/update-application", body)
    expect(tab.row("Update the root disk")).to_contain_text(re.compile(r"admin \(Update\).*Done"))
    expect(tab.main).not_to_contain_text("Rebuild")

    tab.row("Update the root disk").get_by_role("link").click()
    expect(tab.main.get_by_role("link", name="Update", exact=True)).to_be_visible()
    expect(tab.row("Launch")).to_contain_text("admin")
    expect(tab.main.get_by_role("link", name="Rebuild")).to_have_count(0)
    tab.go("overview")
    expect(tab.card("Recent activity")).to_contain_text("<b>web was updated")

    member = visit("demo")
    member.go("events")
    expect(member.main).to_contain_text("Every change appears here")
