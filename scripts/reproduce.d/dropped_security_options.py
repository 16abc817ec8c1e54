"""An administrator asks for a user with two factors, and deletes a project that is immutable."""

BEFORE = "201 without the second factor; the project was deleted"
NEEDS = ()


def attack(world):
    cloud = world.cloud()
    url = f"{cloud.url}/identity/v3"
    options = {"multi_factor_auth_enabled": True, "multi_factor_auth_rules": [["password", "totp"]]}
    user = cloud.session.post(f"{url}/users", json={"user": {"name": "ann", "options": options}})
    project = cloud.session.post(f"{url}/projects", json={"project": {"name": "p", "options": {"immutable": True}}})
    deleted = cloud.session.delete(f"{url}/projects/{project.json()['project']['id']}").status_code
    return "multi_factor_auth" in user.text and deleted == 403, f"{user.status_code} {user.text}; the delete: {deleted}"
