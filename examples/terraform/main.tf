# The network for cluster.kit: a VPC with private subnets in three zones, and a NAT gateway in each zone.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.0" }
  }
}

variable "name" {
  type    = string
  default = "main"
}

data "aws_region" "this" {}

data "aws_availability_zones" "all" {
  filter {
    name   = "zone-type"
    values = ["availability-zone"]
  }
}

resource "aws_vpc" "this" {
  cidr_block = "10.0.0.0/16"
  tags       = { Name = var.name }
}

resource "aws_subnet" "private" {
  count             = 3
  vpc_id            = aws_vpc.this.id
  availability_zone = data.aws_availability_zones.all.names[count.index]
  cidr_block        = cidrsubnet(aws_vpc.this.cidr_block, 8, 1 + count.index)

  # A new zone in the region must not move the subnets.
  lifecycle { ignore_changes = [availability_zone] }
}

resource "aws_subnet" "public" {
  count             = 3
  vpc_id            = aws_vpc.this.id
  availability_zone = aws_subnet.private[count.index].availability_zone
  cidr_block        = cidrsubnet(aws_vpc.this.cidr_block, 8, 101 + count.index)
}

resource "aws_internet_gateway" "this" {
  vpc_id = aws_vpc.this.id
}

resource "aws_route" "internet" {
  route_table_id         = aws_vpc.this.main_route_table_id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this.id
}

resource "aws_eip" "nat" {
  count  = 3
  domain = "vpc"
}

resource "aws_nat_gateway" "this" {
  count         = 3
  allocation_id = aws_eip.nat[count.index].id
  subnet_id     = aws_subnet.public[count.index].id
  depends_on    = [aws_route.internet]
}

resource "aws_route_table" "private" {
  count  = 3
  vpc_id = aws_vpc.this.id

  route {
    cidr_block     = "0.0.0.0/0"
    nat_gateway_id = aws_nat_gateway.this[count.index].id
  }
}

resource "aws_route_table_association" "private" {
  count          = 3
  subnet_id      = aws_subnet.private[count.index].id
  route_table_id = aws_route_table.private[count.index].id
}

output "region" {
  value = data.aws_region.this.region
}

output "vpc" {
  value = aws_vpc.this.id
}

output "private_subnets" {
  description = "For machines: addresses by subnet ID."
  value       = { for subnet in aws_subnet.private : subnet.id => subnet.cidr_block }
}

output "public_subnets" {
  description = "For a load balancer or a bastion."
  value       = aws_subnet.public[*].id
}
