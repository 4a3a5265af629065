module "ecs" {
  source = "../modules/terraform-aws-ecs"

  cluster_name = "shop"

  services = {
    web = {
      subnet_ids            = module.vpc.public_subnets
      container_definitions = { web = { image = "web:1.0", essential = true } }

      # moto does not support these.
      enable_autoscaling      = false
      enable_ecs_managed_tags = false
    }
  }
}
