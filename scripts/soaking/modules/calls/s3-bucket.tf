module "s3-bucket" {
  source = "../modules/terraform-aws-s3-bucket"

  bucket     = "shop-invoices"
  versioning = { status = "Suspended" }

  attach_deny_insecure_transport_policy = true
}
