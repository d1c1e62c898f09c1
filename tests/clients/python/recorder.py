"""Lists the methods of python-nomad that make requests, and notes which of them the subjects call."""

import enum
import functools
import importlib
import inspect
import pkgutil
import threading

import nomad.api
from nomad.api.base import Requester

# Special methods that make requests, for `in`, `[]`, `for` and `len`.
OPERATORS = {"__contains__", "__getitem__", "__iter__", "__len__"}


class Outcome(enum.IntEnum):
    """How a call ended. A method has the greatest one of its calls."""

    MISSING = 0
    EXPECTED_ERROR = 1
    REFUSED_BY_NAME = 2
    SUCCEEDED = 3


class Recorder:
    def __init__(self):
        self.checked = {}
        # Names and outcomes in the current subject, which count only if it passes.
        self.calls = []
        self.inside = threading.local()
        for module in pkgutil.iter_modules(nomad.api.__path__, "nomad.api."):
            importlib.import_module(module.name)
        for kind in Requester.__subclasses__():
            for name, method in list(vars(kind).items()):
                if inspect.isfunction(method) and (name in OPERATORS or not name.startswith("_")):
                    self.checked[method.__qualname__] = Outcome.MISSING
                    setattr(kind, name, self.recorded(method))

    def recorded(self, method):
        """A method that notes its calls, but not those that come from other methods of the library."""

        @functools.wraps(method)
        def call(*args, **options):
            if getattr(self.inside, "library", False):
                return method(*args, **options)
            self.inside.library, outcome = True, Outcome.EXPECTED_ERROR
            try:
                result = method(*args, **options)
                outcome = Outcome.SUCCEEDED
                return result
            finally:
                self.inside.library = False
                self.calls.append((method.__qualname__, outcome))

        return call

    def last_was(self, outcome):
        self.calls[-1] = (self.calls[-1][0], outcome)

    def end_subject(self, passed):
        for name, outcome in self.calls if passed else []:
            self.checked[name] = max(self.checked[name], outcome)
        self.calls = []

    def report(self):
        """Prints the totals, and tells whether every method was checked."""
        missing, errors, refused, succeeded = (
            sorted(name for name, found in self.checked.items() if found is outcome) for outcome in Outcome
        )
        for title, names in [
            ("right, but checked only with an error", errors),
            ("refused by name", refused),
            ("MISSING, not called by a subject that passed", missing),
        ]:
            if names:
                print(f"{title}: {', '.join(names)}")
        right = len(succeeded) + len(errors)
        print(f"{len(self.checked)} methods: {right} right, {len(refused)} refused by name, {len(missing)} missing")
        return not missing


RECORDER = Recorder()
