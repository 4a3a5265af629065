module "sqs" {
  source = "../modules/terraform-aws-sqs"

  name                       = "orders"
  visibility_timeout_seconds = 60
}
