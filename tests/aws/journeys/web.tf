terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

# The endpoints and the keys come from `nova0 aws env`.
provider "aws" {
  s3_use_path_style = true
  max_retries       = 2
}

data "aws_ami" "tiny" {
  owners = ["amazon"]
  filter {
    name   = "name"
    values = ["tiny"]
  }
}

resource "aws_vpc" "lab" {
  cidr_block = "10.20.0.0/16"
}

resource "aws_subnet" "public" {
  vpc_id            = aws_vpc.lab.id
  cidr_block        = "10.20.1.0/24"
  availability_zone = "us-east-1a"
}

resource "aws_internet_gateway" "lab" {
  vpc_id = aws_vpc.lab.id
}

resource "aws_route_table" "public" {
  vpc_id = aws_vpc.lab.id
  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.lab.id
  }
}

resource "aws_route_table_association" "public" {
  subnet_id      = aws_subnet.public.id
  route_table_id = aws_route_table.public.id
}

resource "aws_security_group" "web" {
  name   = "web"
  vpc_id = aws_vpc.lab.id
  dynamic "ingress" {
    for_each = [22, 80]
    content {
      protocol    = "tcp"
      from_port   = ingress.value
      to_port     = ingress.value
      cidr_blocks = ["0.0.0.0/0"]
    }
  }
}

resource "aws_key_pair" "admin" {
  key_name   = "admin"
  public_key = file("key.pub")
}

resource "aws_instance" "web" {
  ami                    = data.aws_ami.tiny.id
  instance_type          = "t2.nano"
  subnet_id              = aws_subnet.public.id
  key_name               = aws_key_pair.admin.key_name
  vpc_security_group_ids = [aws_security_group.web.id]
  tags                   = { Name = "web" }
  user_data              = <<-END
    #!/bin/sh
    mkdir -p /var/www
    echo hello >/var/www/index.html
    httpd -h /var/www -p 81
    httpd -h /var/www -p 80
  END
}

resource "aws_ebs_volume" "data" {
  availability_zone = aws_subnet.public.availability_zone
  size              = 1
}

resource "aws_volume_attachment" "data" {
  instance_id = aws_instance.web.id
  volume_id   = aws_ebs_volume.data.id
  device_name = "/dev/sdf"
}

resource "aws_eip" "web" {
  instance   = aws_instance.web.id
  depends_on = [aws_internet_gateway.lab]
}

resource "aws_s3_bucket" "site" {
  bucket = "site"
  tags   = { Name = "site" }
}

resource "aws_s3_object" "page" {
  bucket  = aws_s3_bucket.site.id
  key     = "index.html"
  content = "hello"
}

output "address" {
  value = aws_eip.web.public_ip
}

output "instance" {
  value = aws_instance.web.id
}
