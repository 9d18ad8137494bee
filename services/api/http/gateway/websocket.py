"""The gateway over WebSocket: each text frame is one JSON request, and each line of the answer is one text frame.

The connection is presented to the gateway as an HTTP POST, so that both use the same code. A browser cannot set headers
on a WebSocket. It sends its token as the second subprotocol, `Bearer, <token>`, or in the cookie `token`.
"""

from typing import Final
from urllib.parse import parse_qs

from quorate.api.http.asgi import App, Disconnected, Header, Message, Receive, Scope, Send
from quorate.api.http.gateway.routes import ROUTES

SUBPROTOCOL: Final = "Bearer"
COOKIE: Final = "token"


class WebSocketCall:
    """Presents one WebSocket as an HTTP request body and a response."""

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._scope = scope
        self._receive = receive
        self._send = send
        route = ROUTES.get(scope["path"])
        self._many = route is not None and route.descriptor.client_streaming
        self._line = b""

    def request(self) -> Scope:
        """The scope of the equivalent POST. ?method= selects another method."""
        method = parse_qs(self._scope.get("query_string", b"").decode("latin-1")).get("method", ["POST"])[0]
        token = self._cookie() or self._token()
        headers: list[Header] = list(self._scope["headers"])
        if token:
            headers.insert(0, (b"authorization", f"{SUBPROTOCOL} {token}".encode()))  # overrides a header's
        scheme = "https" if self._scope.get("scheme") == "wss" else "http"
        return {**self._scope, "type": "http", "method": method, "headers": headers, "scheme": scheme}

    async def accept(self) -> None:
        """Open the WebSocket."""
        await self._receive()
        subprotocol = SUBPROTOCOL if SUBPROTOCOL in self._scope.get("subprotocols", [])[:1] else None
        await self._send({"type": "websocket.accept", "subprotocol": subprotocol})

    def _cookie(self) -> str:
        for name, value in self._scope["headers"]:
            if name == b"cookie":
                for cookie in value.decode("latin-1").split(";"):
                    key, _, token = cookie.strip().partition("=")
                    if key == COOKIE:
                        return str(token.strip('"'))
        return ""

    def _token(self) -> str:
        offered = self._scope.get("subprotocols", [])
        return str(offered[1]) if len(offered) == 2 and offered[0] == SUBPROTOCOL else ""

    async def receive(self) -> Message:
        """Return the next frame as a piece of the request body. For a call with a single request, the first frame ends
        the body.
        """
        message = await self._receive()
        if message["type"] == "websocket.disconnect":
            return {"type": "http.disconnect"}
        text = message.get("text")
        body = text.encode() if text is not None else message.get("bytes") or b""
        return {"type": "http.request", "body": body + b"\n", "more_body": self._many}

    async def send(self, message: Message) -> None:
        """Send each complete line of the response as a frame. The end of the response closes the WebSocket."""
        if message["type"] != "http.response.body":
            return
        *lines, self._line = (self._line + message.get("body", b"")).split(b"\n")
        more = message.get("more_body", False)
        if not more and self._line:
            lines.append(self._line)
        for line in lines:
            await self._send({"type": "websocket.send", "text": line.decode()})
        if not more:
            await self._send({"type": "websocket.close", "code": 1000})


async def serve_websocket(gateway: App, scope: Scope, receive: Receive, send: Send) -> None:
    """Serve one WebSocket with the gateway."""
    conversation = WebSocketCall(scope, receive, send)
    await conversation.accept()
    try:
        await gateway(conversation.request(), conversation.receive, conversation.send)
    except Disconnected:
        return
