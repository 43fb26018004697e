"""The application of asgi.py: GET /NAME gives the address of the holder."""

from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.routing import Route

import callsign


async def look_up(request: Request) -> PlainTextResponse:
    client: callsign.AsyncClient = request.state.callsign
    try:
        entry = await client.get(request.path_params["name"], address=True)
    except callsign.NotFound:
        return PlainTextResponse("not registered\n", 404)
    except callsign.Error as error:
        return PlainTextResponse(f"{error}\n", 503)
    return PlainTextResponse(f"{entry.address}\n")


routes = [Route("/{name:path}", look_up)]
