"""Starts, stops and observes the programs that run the recipes."""

import contextlib
import dataclasses
import os
import re
import signal
import subprocess
import threading
import time

import api
import cluster as clusters

EXAMPLES = clusters.TOP / "client/python/examples"
PYTHON = clusters.BUILD / "services/python"
GUNICORN = (PYTHON, "-m", "gunicorn", "--workers", "2", "lookup:app")
GEVENT = (*GUNICORN, "--worker-class", "gevent")
UVICORN = (PYTHON, "-m", "uvicorn", "--host", api.HOST, "--port", "{port}", "asgi:app")
COMPLAINT = re.compile(r"Traceback|Exception ignored|ERROR|\w+Warning")


@dataclasses.dataclass(frozen=True)
class Recipe:
    title: str
    command: tuple
    names: int = 1
    status: int = 0  # after SIGTERM
    delay_s: float = 0  # that the server itself adds to its exit
    warning: str | None = None  # the only one that the log may have


# A gevent worker of gunicorn looks once a second whether it must stop. uvicorn raises the signal
# again after its shutdown. With --preload, a Client imports ssl before gevent patches it.
RECIPES = [
    Recipe("plain", (PYTHON, "plain.py")),
    Recipe("gunicorn-sync", GUNICORN, names=2),
    Recipe("gunicorn-sync-preload", (*GUNICORN, "--preload"), names=2),
    Recipe("gunicorn-gevent", GEVENT, names=2, delay_s=1),
    Recipe("gunicorn-gevent-preload", (*GEVENT, "--preload"), names=2, delay_s=1,
           warning="MonkeyPatchWarning"),
    Recipe("uvicorn", UVICORN, status=-signal.SIGTERM),
    Recipe("go", (clusters.BUILD / "services/go",)),
]


class Service:
    """One server and its workers, in their own process group. Leaving `with` kills them."""

    def __init__(self, recipe, folder, variables):
        self.recipe = recipe
        self.port = clusters.free_port()
        self.address = f"{api.HOST}:{self.port}"
        self.log_path = folder / f"{recipe.title}.log"
        home = folder / recipe.title  # gunicorn has its control socket there
        home.mkdir()
        env = {"PATH": os.environ["PATH"], "HOME": str(home), "PYTHONDONTWRITEBYTECODE": "1",
               "ADDRESS": self.address, **variables}
        command = [str(word).replace("{port}", str(self.port)) for word in recipe.command]
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(command, cwd=EXAMPLES, env=env, stdout=log, stderr=log,
                                            stdin=subprocess.DEVNULL, start_new_session=True)

    def __repr__(self):
        return self.recipe.title

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.returncode is None or self.has_processes():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    @property
    def log(self):
        return self.log_path.read_text(errors="replace")

    def has_processes(self):
        try:
            os.killpg(self.process.pid, 0)
        except ProcessLookupError:
            return False
        return True

    def look_up(self, name):
        """Returns the status and the text of the response, or None and the error."""
        try:
            with api.Api(self.port, clusters.WAIT_S) as a:
                answer = a.request("GET", f"/{name}")
        except (api.NotSent, api.Lost) as error:
            return None, repr(error)
        return answer.status, answer.body.decode().strip()

    def wait_exit(self):
        """Checks that the server and all of its workers exit in order."""
        assert self.process.wait(clusters.WAIT_S) == self.recipe.status, self
        assert not self.has_processes(), self
        log = self.log
        for found in COMPLAINT.finditer(log):
            assert found[0] == self.recipe.warning, f"{self}: {log[found.start():][:3000]}"


@dataclasses.dataclass(frozen=True)
class Failure:
    status: int | None
    text: str
    seconds: float


class Visitor(threading.Thread):
    """Lets a service look up one of its own names again and again, during `with`."""

    def __init__(self, service, name):
        super().__init__(daemon=True)
        self.service = service
        self.target = name
        self.successes = 0
        self.failures = []
        self.leaving = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.leaving.set()
        self.join()

    def run(self):
        while not self.leaving.wait(0.1):
            began = time.monotonic()
            response = self.service.look_up(self.target)
            if response == (200, self.service.address):
                self.successes += 1
            else:
                self.failures.append(Failure(*response, time.monotonic() - began))
