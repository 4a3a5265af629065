module "kms" {
  source = "../modules/terraform-aws-kms"

  description = "Orders"
  aliases     = ["orders"]
}
