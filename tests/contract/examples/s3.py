from tests.contract.example import Rest, unique


class Buckets(Rest):
    def create(self, tenant, prepared):
        tenant.aws.s3.create_bucket(Bucket=(name := prepared["name"]))
        tenant.aws.s3.put_object(Bucket=name, Key="secret", Body=name * 200, ServerSideEncryption="AES256")
        tenant.aws.s3.put_object(Bucket=name, Key="public", Body=name, ACL="public-read")
        return name

    def public_path(self, id):
        return f"/{id}/public"

    def read(self, tenant, id):
        keys = [one["Key"] for one in tenant.aws.s3.list_objects_v2(Bucket=id).get("Contents", [])]
        return {key: tenant.aws.s3.get_object(Bucket=id, Key=key)["Body"].read() for key in keys}

    def list(self, tenant):
        return {one["Name"] for one in tenant.aws.s3.list_buckets()["Buckets"]}

    def update(self, tenant, id):
        tenant.aws.s3.put_object(Bucket=id, Key="secret", Body=unique())

    def delete(self, tenant, id):
        for key in ("secret", "public"):
            tenant.aws.s3.delete_object(Bucket=id, Key=key)
        tenant.aws.s3.delete_bucket(Bucket=id)


EXAMPLES = {"buckets": Buckets("", "")}
