"""The application of plain.py and gunicorn.conf.py: GET /NAME gives the address of the holder."""

from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from wsgiref.types import StartResponse, WSGIEnvironment

import callsign

client = callsign.Client()  # may be created before fork(), as with --preload


def look_up(path: str) -> tuple[HTTPStatus, bytes]:
    try:
        entry = client.get(path[1:], address=True)
    except callsign.NotFound:
        return HTTPStatus.NOT_FOUND, b"not registered\n"
    except callsign.Error as error:
        return HTTPStatus.SERVICE_UNAVAILABLE, f"{error}\n".encode()
    return HTTPStatus.OK, f"{entry.address}\n".encode()


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    status, body = look_up(environ["PATH_INFO"])
    start_response(f"{status.value} {status.phrase}", [("Content-Type", "text/plain")])
    return [body]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, body = look_up(self.path)
        self.send_response(status)
        self.send_header("Content-Type", "text/plain")
        self.end_headers()
        self.wfile.write(body)
