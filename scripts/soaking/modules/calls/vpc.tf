module "vpc" {
  source = "../modules/terraform-aws-vpc"

  name            = "shop"
  cidr            = "10.0.0.0/16"
  azs             = ["us-east-1a", "us-east-1b"]
  private_subnets = ["10.0.1.0/24"]
  public_subnets  = ["10.0.101.0/24"]
  tags            = { Team = "search" }
}
