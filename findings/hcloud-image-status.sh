#!/usr/bin/env bash
# Hetzner's Python client sends the page size instead of the status when it lists images by status: `images.get_all(status=["available"])`
# requests `status=50`. Expected: `status=available`. Seen with hcloud 2.27.0.
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
python3 -m venv venv
venv/bin/pip install -q --disable-pip-version-check hcloud==2.27.0

seen=$(venv/bin/python - <<'PY'
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from hcloud import Client

class Api(BaseHTTPRequestHandler):
    def do_GET(self):
        print(self.path)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"images": []}')

    def log_message(self, *_):
        pass

server = HTTPServer(("127.0.0.1", 0), Api)
threading.Thread(target=server.serve_forever, daemon=True).start()
Client("token", api_endpoint="http://127.0.0.1:%d" % server.server_port).images.get_all(status=["available"])
PY
)
echo "hcloud 2.27.0 requests $seen"
[[ $seen = *status=50* ]]
