# This has the kinds of resources that the modules vpc, security-group, ec2-instance and s3-bucket create.
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "changed" {
  description = "The second apply sets this. No resource may be replaced."
  default     = false
}

provider "aws" {
  s3_use_path_style = true
  max_retries       = 2
  default_tags {
    tags = { Stage = var.changed ? "second" : "first" }
  }
}

data "aws_availability_zones" "all" {}

data "aws_ssm_parameter" "image" {
  name = "/aws/service/debian/release/12/latest/amd64"
}

# Network

resource "aws_vpc" "lab" {
  cidr_block                       = "10.30.0.0/16"
  assign_generated_ipv6_cidr_block = true
  enable_dns_hostnames             = var.changed
}

resource "aws_default_network_acl" "lab" {
  default_network_acl_id = aws_vpc.lab.default_network_acl_id
  subnet_ids             = [for one in aws_subnet.lab : one.id]
  ingress {
    rule_no    = 100
    action     = "allow"
    protocol   = "-1"
    from_port  = 0
    to_port    = 0
    cidr_block = "0.0.0.0/0"
  }
  egress {
    rule_no    = 100
    action     = "allow"
    protocol   = "-1"
    from_port  = 0
    to_port    = 0
    cidr_block = "0.0.0.0/0"
  }
}

resource "aws_default_route_table" "lab" {
  default_route_table_id = aws_vpc.lab.default_route_table_id
}

resource "aws_default_security_group" "lab" {
  vpc_id = aws_vpc.lab.id
}

resource "aws_subnet" "lab" {
  for_each          = { public = 1, private = 2 }
  vpc_id            = aws_vpc.lab.id
  cidr_block        = cidrsubnet(aws_vpc.lab.cidr_block, 8, each.value)
  ipv6_cidr_block   = cidrsubnet(aws_vpc.lab.ipv6_cidr_block, 8, each.value)
  availability_zone = data.aws_availability_zones.all.names[each.value]
}

resource "aws_internet_gateway" "lab" {
  vpc_id = aws_vpc.lab.id
}

resource "aws_eip" "nat" {}

resource "aws_nat_gateway" "lab" {
  subnet_id     = aws_subnet.lab["public"].id
  allocation_id = aws_eip.nat.id
  depends_on    = [aws_internet_gateway.lab]
}

resource "aws_route_table" "lab" {
  for_each = aws_subnet.lab
  vpc_id   = aws_vpc.lab.id
}

resource "aws_route" "default" {
  for_each               = aws_route_table.lab
  route_table_id         = each.value.id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = each.key == "public" ? aws_internet_gateway.lab.id : null
  nat_gateway_id         = each.key == "public" ? null : aws_nat_gateway.lab.id
}

resource "aws_route_table_association" "lab" {
  for_each       = aws_subnet.lab
  subnet_id      = each.value.id
  route_table_id = aws_route_table.lab[each.key].id
}

resource "aws_security_group" "app" {
  name_prefix = "app-"
  vpc_id      = aws_vpc.lab.id
}

resource "aws_vpc_security_group_ingress_rule" "app" {
  security_group_id = aws_security_group.app.id
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "tcp"
  from_port         = 22
  to_port           = var.changed ? 443 : 80
}

resource "aws_security_group_rule" "app" {
  security_group_id = aws_security_group.app.id
  description       = var.changed ? "all traffic" : "everything"
  type              = "egress"
  protocol          = "-1"
  from_port         = 0
  to_port           = 0
  cidr_blocks       = ["0.0.0.0/0"]
}

# Buckets

resource "aws_s3_bucket" "lab" {
  for_each      = toset(["allowed", "denied"])
  bucket        = each.key
  force_destroy = true
}

locals {
  bucket = aws_s3_bucket.lab["allowed"]
}

resource "aws_s3_object" "greeting" {
  for_each = aws_s3_bucket.lab
  bucket   = each.value.id
  key      = "greeting"
  content  = var.changed ? "hello again" : "hello"
}

resource "aws_s3_bucket_public_access_block" "lab" {
  bucket              = local.bucket.id
  block_public_acls   = true
  block_public_policy = var.changed
}

resource "aws_s3_bucket_ownership_controls" "lab" {
  bucket = local.bucket.id
  rule {
    object_ownership = var.changed ? "BucketOwnerEnforced" : "ObjectWriter"
  }
}

resource "aws_s3_bucket_versioning" "lab" {
  bucket = local.bucket.id
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "lab" {
  bucket = local.bucket.id
  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

resource "aws_s3_bucket_cors_configuration" "lab" {
  bucket = local.bucket.id
  cors_rule {
    allowed_methods = [var.changed ? "PUT" : "GET"]
    allowed_origins = ["https://app.example"]
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "lab" {
  bucket = local.bucket.id
  rule {
    id     = "old-versions"
    status = "Enabled"
    filter {}
    noncurrent_version_expiration {
      noncurrent_days = var.changed ? 7 : 30
    }
  }
}

resource "aws_s3_bucket_policy" "lab" {
  bucket = local.bucket.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Deny"
      Principal = { AWS = aws_iam_role.app.arn }
      Action    = var.changed ? "s3:Delete*" : "s3:DeleteObject"
      Resource  = "${local.bucket.arn}/*"
    }]
  })
}

# Role

resource "aws_iam_role" "app" {
  name        = "app"
  description = var.changed ? "The application" : null
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "app" {
  role = aws_iam_role.app.id
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "s3:*Object", Resource = "${local.bucket.arn}/*" }]
  })
}

resource "aws_iam_policy" "app" {
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = var.changed ? "ec2:Describe*" : "ec2:DescribeTags", Resource = "*" }]
  })
}

resource "aws_iam_role_policy_attachment" "app" {
  role       = aws_iam_role.app.name
  policy_arn = aws_iam_policy.app.arn
}

resource "aws_iam_instance_profile" "app" {
  count = 2
  role  = aws_iam_role.app.name
}

# Instance

resource "aws_key_pair" "app" {
  public_key = file("key.pub")
}

resource "aws_launch_template" "app" {
  description   = var.changed ? "second" : "first"
  image_id      = data.aws_ssm_parameter.image.insecure_value
  instance_type = "t2.micro"
  key_name      = aws_key_pair.app.key_name
}

resource "aws_instance" "app" {
  subnet_id              = aws_subnet.lab["private"].id
  vpc_security_group_ids = [aws_security_group.app.id]
  iam_instance_profile   = aws_iam_instance_profile.app[var.changed ? 1 : 0].name
  monitoring             = var.changed
  user_data              = "#cloud-config\nbootcmd: ['echo ${var.changed} >/run/changed']\n"
  tags                   = { Name = "app" }
  volume_tags            = { Name = "app" }
  launch_template {
    id      = aws_launch_template.app.id
    version = "1"
  }
  metadata_options {
    http_tokens                 = "required"
    http_put_response_hop_limit = var.changed ? 2 : 1
  }
}

# This address must not make the instance reachable, because its subnet has no route to the internet gateway.
resource "aws_eip" "app" {
  instance   = aws_instance.app.id
  depends_on = [aws_nat_gateway.lab]
}

output "app" {
  value = {
    address     = aws_eip.app.public_ip
    route_table = aws_route_table.lab["private"].id
    gateway     = aws_internet_gateway.lab.id
  }
}
