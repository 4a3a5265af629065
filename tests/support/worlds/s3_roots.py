"""The text of a root module with the `s3` backend."""

RESOURCE = 'resource "aws_vpc" "main" {}\n'


def root(key: str) -> str:
    return f'terraform {{\n backend "s3" {{\n bucket = "b"\n key = "{key}"\n }}\n}}\n{RESOURCE}'
