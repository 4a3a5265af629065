"""The shop's function, with the signature of a Lambda handler."""


def total(event, context):
    """Return an order's total in cents."""
    return {"total": sum(event["prices"])}
