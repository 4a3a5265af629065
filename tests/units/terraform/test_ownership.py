"""The name of a state depends on its location and on nothing else."""

import pytest

from nyl.units.claims import ClaimSource
from nyl.units.terraform.state_names import declared_state, state_name

S3 = {"bucket": "b", "key": "k"}


@pytest.mark.parametrize(
    ("backend", "settings", "workspace", "name"),
    [
        ("s3", S3 | {"secret_key": "x", "region": "eu-west-1"}, "default", "s3(bucket=b, key=k)"),
        ("s3", S3 | {"workspace_key_prefix": "p"}, "default", "s3(bucket=b, key=k)"),
        ("s3", S3 | {"workspace_key_prefix": "env:"}, "dev", "s3(bucket=b, key=env:/dev/k)"),
        ("gcs", {"bucket": "b", "prefix": "app/"}, "default", "gcs(bucket=b, prefix=app)"),
        ("local", {"path": "/srv//x/../a"}, "default", "/srv/a"),
        ("local", {"path": "/unused", "workspace_dir": "/srv"}, "dev", "/srv/dev/terraform.tfstate"),
        ("http", {"address": "https://u:p@host/s?id=1&token=x"}, "default", "http(address=https://host/s?id=1)"),
        ("pg", {"conn_str": "host=h password='a b' dbname=d"}, "default", "pg(conn_str=host=h dbname=d)"),
        ("cloud", {"organization": "o", "workspaces": {"name": "w"}}, "w", "cloud(organization=o, workspace=w)"),
        ("remote", {"organization": "o", "workspaces": {"prefix": "a-"}}, "w", "cloud(organization=o, workspace=a-w)"),
    ],
)
def test_state_is_named_by_location_without_credentials(backend, settings, workspace, name):
    assert state_name(backend, settings, workspace) == f"Terraform state {name}"


@pytest.mark.parametrize("settings", [{"bucket": "b"}, S3 | {"key": {"fromUnit": {"unit": "u", "output": "o"}}}])
def test_incomplete_location_has_no_name(settings):
    assert state_name("s3", settings) is None


def test_cloud_workspaces_selected_by_tags_need_a_workspace_name():
    assert state_name("cloud", {"organization": "o", "workspaces": {"tags": ["app"]}}) is None


def declared(backend, settings, env=None, **spec):
    spec |= {"backendType": backend, "backend": settings, "env": env or {}}
    return declared_state("tofu", spec, ClaimSource({}, None))


def using(**values):
    return {"values": values}


AZURE = {"storage_account_name": "a", "container_name": "c", "key": "k"}
SERVER = {"conn_str": "postgres://h"}


def test_different_states_have_different_names():
    names = [
        *(declared("s3", S3 | {"region": region}) for region in ("us-east-1", "us-gov-west-1", "cn-north-1")),
        *(declared("s3", S3, using(AWS_ENDPOINT_URL_S3=url)) for url in ("https://a", "https://b")),
        *(declared("s3", S3 | prefix, workspace="dev") for prefix in ({}, {"workspace_key_prefix": ""})),
        *(declared("azurerm", AZURE | {"environment": cloud}) for cloud in ("public", "china")),
        declared("azurerm", AZURE, using(ARM_ENVIRONMENT="usgovernment")),
        *(declared("gcs", {"bucket": "b", "storage_custom_endpoint": url}) for url in ("", "https://a")),
        *(declared("pg", SERVER, using(PGDATABASE=name)) for name in ("dev", "prod")),
        *(declared("pg", {"conn_str": text}) for text in ("postgres://a:x@h", "postgres://b:x@h", "user=a", "user=b")),
        *(declared("pg", {"conn_str": "dbname=d"}, using(**env)) for env in ({}, {"PGHOST": "h"}, {"PGPORT": "1"})),
    ]
    assert None not in names
    assert len(set(names)) == len(names)


def test_one_state_has_one_name():
    url = "https://a"
    for first, *others in (
        [declared("s3", S3), declared("s3", S3, {"optional": ["AWS_*"]}), declared("s3", S3, using(AWS_REGION="x"))],
        [
            declared("s3", S3 | {"endpoints": {"s3": url}}),
            declared("s3", S3 | {"endpoint": url, "region": "cn-north-1"}),
            declared("s3", S3, using(AWS_ENDPOINT_URL=url)),
        ],
        [declared("s3", S3 | {"key": "dev/k"}), declared("s3", S3 | {"workspace_key_prefix": ""}, workspace="dev")],
        [
            declared("pg", {"conn_str": "postgres://a:x@h/d"}, {"optional": ["PGDATABASE", "PGUSER"]}),
            declared("pg", {"conn_str": "postgres://b:y@h/d"}, using(PGDATABASE="unused")),
            declared("pg", {"conn_str": "postgres://d:z@h"}),
            declared("pg", SERVER, using(PGDATABASE="d")),
        ],
    ):
        assert first is not None
        assert set(others) == {first}


def test_a_server_that_the_runner_selects_is_unknown_until_run_time():
    assert declared("s3", S3, {"passthrough": ["AWS_ENDPOINT_URL_S3"]}) is None
    assert declared("pg", SERVER, {"passthrough": ["PGDATABASE"]}) is None
