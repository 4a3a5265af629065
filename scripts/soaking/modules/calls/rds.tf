module "rds" {
  source = "../modules/terraform-aws-rds"

  identifier        = "orders"
  engine            = "postgres"
  engine_version    = "17"
  family            = "postgres17"
  instance_class    = "db.t4g.small"
  allocated_storage = 20
  username          = "shop"
  apply_immediately = true

  vpc_security_group_ids = [module.security-group.security_group_id]
}
