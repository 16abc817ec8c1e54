def profile(tenant):
    tenant.aws.profile({"Action": "s3:*", "Resource": "*"})
    return lambda: tenant.aws.iam.list_instance_profiles()["InstanceProfiles"]


SETTINGS = {"instance profile": profile}
