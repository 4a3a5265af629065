module "lambda" {
  source = "../modules/terraform-aws-lambda"

  function_name = "mail"
  handler       = "main.handler"
  runtime       = "python3.12"
  source_path   = "../src/mail"
}
