# This file adds what public tutorials expect of an AWS account to web.tf.

data "aws_ami" "ubuntu" {
  most_recent = true
  owners      = ["099720109477"]
  filter {
    name   = "name"
    values = ["ubuntu/images/hvm-ssd*/ubuntu-*-amd64-server-*"]
  }
}

data "aws_ssm_parameter" "ubuntu" {
  name = "/aws/service/canonical/ubuntu/server/24.04/stable/current/amd64/hvm/ebs-gp3/ami-id"
}

data "aws_ec2_instance_type" "known" {
  for_each      = { "t2.micro" = true, "m7i-flex.large" = true, "m4.large" = false }
  instance_type = each.key
  lifecycle {
    postcondition {
      condition     = self.free_tier_eligible == each.value
      error_message = "The free tier differs from that of AWS."
    }
  }
}

resource "aws_default_subnet" "zones" {
  for_each          = toset(["a", "b"])
  availability_zone = "us-east-1${each.key}"
  force_destroy     = true
}

resource "aws_iam_role" "tutorial" {
  description = "This description\nhas two lines."
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRole"
      Principal = { Service = ["ssm.amazonaws.com", "ec2.amazonaws.com"] }
    }]
  })
}

resource "aws_iam_role_policy_attachment" "ssm" {
  role       = aws_iam_role.tutorial.name
  policy_arn = "arn:aws:iam::aws:policy/AmazonSSMManagedInstanceCore"
}

resource "aws_iam_policy_attachment" "s3" {
  name       = "s3"
  roles      = [aws_iam_role.tutorial.name]
  policy_arn = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
}

resource "aws_iam_role_policy" "kms" {
  role = aws_iam_role.tutorial.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "kms:Decrypt"
      Resource  = "*"
      Condition = { StringEquals = { "kms:ViaService" = "s3.us-east-1.amazonaws.com" } }
    }]
  })
}

resource "aws_iam_instance_profile" "tutorial" {
  role = aws_iam_role.tutorial.name
}

resource "aws_instance" "tutorial" {
  ami                  = data.aws_ami.ubuntu.id
  instance_type        = "t2.micro"
  subnet_id            = aws_default_subnet.zones["a"].id
  iam_instance_profile = aws_iam_instance_profile.tutorial.name
  ebs_block_device {
    device_name = "/dev/sda1"
    volume_size = 1
  }
  lifecycle {
    postcondition {
      condition     = self.ami == data.aws_ssm_parameter.ubuntu.insecure_value && self.public_ip != ""
      error_message = "The instance needs the parameter's image and a public address."
    }
  }
}
