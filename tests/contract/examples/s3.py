import requests

from tests.contract.example import Rest, unique


class Buckets(Rest):
    def create(self, tenant, prepared):
        tenant.aws.s3.create_bucket(Bucket=(name := prepared["name"]))
        tenant.aws.s3.put_object(Bucket=name, Key="deleted", Body=name * 2)
        tenant.aws.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
        tenant.aws.s3.put_object(Bucket=name, Key="deleted", Body=name * 3)
        tenant.aws.s3.delete_object(Bucket=name, Key="deleted")
        # While versioning is suspended, `update` destroys data, as it does in a bucket without versioning.
        tenant.aws.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Suspended"})
        tenant.aws.s3.put_object(Bucket=name, Key="secret", Body=name * 200, ServerSideEncryption="AES256")
        tenant.aws.s3.put_object(Bucket=name, Key="public", Body=name, ACL="public-read")
        return name

    def is_serving(self, lab, id):
        return requests.get(lab.url + self.public_path(id), timeout=60).ok

    def public_path(self, id):
        return f"/{id}/public"

    def read(self, tenant, id):
        s3 = tenant.aws.s3
        wanted = [{"Key": one["Key"]} for one in s3.list_objects_v2(Bucket=id).get("Contents", [])]
        wanted += self._versions(tenant, id, "Versions")
        return {" ".join(one.values()): s3.get_object(Bucket=id, **one)["Body"].read() for one in wanted}

    def list(self, tenant):
        return {one["Name"] for one in tenant.aws.s3.list_buckets()["Buckets"]}

    def update(self, tenant, id):
        tenant.aws.s3.put_object(Bucket=id, Key="secret", Body=unique())

    def delete(self, tenant, id):
        for one in self._versions(tenant, id, "Versions", "DeleteMarkers"):
            tenant.aws.s3.delete_object(Bucket=id, **one)
        tenant.aws.s3.delete_bucket(Bucket=id)

    def _versions(self, tenant, id, *kinds):
        page = tenant.aws.s3.list_object_versions(Bucket=id)
        return [{"Key": one["Key"], "VersionId": one["VersionId"]} for kind in kinds for one in page.get(kind, [])]


EXAMPLES = {"buckets": Buckets("", "")}
