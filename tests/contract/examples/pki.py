def certificate(tenant):
    def read():
        tenant.request("GET", f"/nova0/v1/crls/{tenant.project_id}")  # Signing the list needs the authority's key.
        return tenant.call("GET", "/nova0/v1/certificates")

    tenant.call("POST", "/nova0/v1/certificates")
    return read


SETTINGS = {"certificate": certificate}
