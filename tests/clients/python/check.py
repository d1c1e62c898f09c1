"""What the checks of all subjects use."""

import os
import time

import nomad
from nomad.api import exceptions

from recorder import RECORDER, Outcome

NOWHERE = "00000000-0000-0000-0000-000000000000"


def client(token, session=None):
    return nomad.Nomad(address=os.environ["NOMAD_ADDR"], token=token, timeout=60, session=session)


def refused(kind, call, *args, **options):
    """The text with which a call fails, as this kind of exception."""
    try:
        result = call(*args, **options)
    except exceptions.BaseNomadException as error:
        assert type(error) is kind, f"{type(error)}: {error}"
        return error.nomad_resp.text
    raise AssertionError(f"this must be refused, but it returned {result}")


def refused_by_name(call, *args):
    """Checks that a call fails as a feature of Nomad Enterprise."""
    equal(refused(exceptions.BaseNomadException, call, *args), "Nomad Enterprise only endpoint")
    RECORDER.last_was(Outcome.REFUSED_BY_NAME)


def finds(objects, key, field="ID"):
    """Checks `in` and `[]` with a key that exists, and `in` with one that does not."""
    assert key in objects and NOWHERE not in objects
    equal(objects[key][field], key)


def lists(objects, key, field="ID"):
    """Checks `for` and `len` with the key of one of the objects."""
    keys = [one[field] for one in objects]
    assert key in keys, keys
    equal(len(objects), len(keys))


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def eventually(call):
    """The first result of a call that is true."""
    deadline = time.monotonic() + 60
    while not (result := call()):
        assert time.monotonic() < deadline, "timeout"
        time.sleep(0.05)
    return result
