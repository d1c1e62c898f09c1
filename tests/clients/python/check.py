"""What the checks of all subjects use."""

import os
import time

import nomad
from nomad.api import exceptions


def client(token):
    return nomad.Nomad(address=os.environ["NOMAD_ADDR"], token=token, timeout=60)


def refused(kind, call, *args, **options):
    """The text with which a call fails, as this kind of exception."""
    try:
        result = call(*args, **options)
    except exceptions.BaseNomadException as error:
        assert type(error) is kind, f"{type(error)}: {error}"
        return error.nomad_resp.text
    raise AssertionError(f"this must be refused, but it returned {result}")


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def eventually(call):
    """The first result of a call that is true."""
    deadline = time.monotonic() + 60
    while not (result := call()):
        assert time.monotonic() < deadline, "timeout"
        time.sleep(0.05)
    return result
