"""The log of API calls, for `hypervisor ctl calls`."""

import time


class CallLog:
    def __init__(self):
        self.calls = []

    def record_ec2(self, request, started, code, denial):
        params = {key: value for key, value in request.params.items() if key not in ("Action", "Version", "UserData")}
        self._record(request, request.action, started, round((time.time() - started) * 1000), code, denial, params)

    def record_other(self, request, code, denial):
        """Records a call of another service than EC2, without its parameters."""
        self._record(request, request.service + ":" + request.action, time.time(), 0, code, denial, {})

    def _record(self, request, action, started, duration_ms, code, denial, params):
        sdk = request.environ.get("HTTP_USER_AGENT", "").split("/")[0]  # such as aws-sdk-rust or Boto3
        self.calls.append(
            {
                "at": round(started, 3),
                "ms": duration_ms,
                "from": request.environ.get("REMOTE_ADDR"),
                "by": sdk,
                "action": action,
                "code": code,
                "denied": denial,
                "params": params,
            }
        )

    def denials(self):
        return [call["denied"] for call in self.calls if call["denied"]]
