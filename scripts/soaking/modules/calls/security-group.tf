module "security-group" {
  source = "../modules/terraform-aws-security-group"

  name                = "office"
  vpc_id              = module.vpc.vpc_id
  ingress_rules       = ["https-443-tcp"]
  ingress_cidr_blocks = ["192.0.2.0/24"]
}
