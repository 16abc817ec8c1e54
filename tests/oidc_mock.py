"""An OpenID Connect provider for the faults and dialects that Glewlwyd cannot produce."""

import json
import secrets
import threading
import time
from collections import Counter
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

from joserfc import jwt
from joserfc.jwk import ECKey


class MockProvider(ThreadingHTTPServer):
    """Each endpoint is a method that a test can replace. It returns a body, or a status, a body and headers."""

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.issuer = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/"
        self.key, self.claims = ECKey.generate_key(auto_kid=True), {"groups": ["staff"]}
        self.grants, self.calls, self.failures = {}, Counter(), 0
        self.metadata = {"issuer": self.issuer, "jwks_uri": f"{self.issuer}keys"} | {
            f"{name}_endpoint": self.issuer + name for name in ("authorization", "token", "userinfo", "introspection")
        }
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()

    def jwt(self, key=None, alg="ES256", **claims):
        """Sign a token. The value None omits a claim."""
        key, now = key or self.key, time.time()
        claims = {"iss": self.issuer, "sub": "ann", "aud": "nova0", "iat": now, "exp": now + 300} | claims | self.claims
        present = {name: value for name, value in claims.items() if value is not None}
        return jwt.encode({"alg": alg, "kid": key.kid}, present, key)

    def approve(self, name, url):
        query, code = dict(parse_qsl(urlsplit(url).query)), secrets.token_hex()
        self.grants[code] = {"sub": name, "nonce": query["nonce"]}
        return f"{query['redirect_uri']}?{urlencode({'code': code, 'state': query['state']})}"

    def configuration(self, form):
        return self.metadata

    def authorization(self, form):
        return 200, [b"<h1>Sign in</h1>"], {}

    def keys(self, form):
        return {"keys": [self.key.as_dict(private=False)]}

    def token(self, form):
        if not (grant := self.grants.pop(form.get("code") or form.get("refresh_token"), None)):
            return 400, {"error": "invalid_grant"}, {}
        self.grants[refresh := secrets.token_hex()] = grant
        return {"access_token": grant["sub"], "id_token": self.jwt(**grant), "refresh_token": refresh}

    def userinfo(self, form):
        return {"sub": form["bearer"]}

    def introspection(self, form):
        return {"active": form["token"] in self.grants}


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        path, _, query = self.path.partition("?")
        name = path[1:].removeprefix(".well-known/openid-").replace("/", "_")
        form = dict(parse_qsl(query or self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
        scheme, _, credentials = self.headers.get("Authorization", "").partition(" ")
        self.server.calls[name] += 1
        result = getattr(self.server, name)(form | {"basic": "", "bearer": "", scheme.lower(): credentials})
        status, body, headers = result if isinstance(result, tuple) else (200, result, {})
        self.server.failures += status >= 400
        with suppress(OSError):
            self.send_response_only(status)
            for header in headers.items():
                self.send_header(*header)
            self.end_headers()
            self.wfile.writelines([json.dumps(body).encode()] if isinstance(body, dict) else body)

    def do_POST(self):
        self.do_GET()
