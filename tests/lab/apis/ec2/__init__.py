"""The EC2 API: moto keeps its state, and this package adds real machines and the rules of EC2 that moto lacks.

command.py, settings.py   the command line of tests/lab/hypervisor; they work without the virtual environment
server.py                 starts and stops the API
endpoint.py               the path of a request: IAM (iam.py), faults (faults.py), the action, the log (call_log.py)
actions/                  the actions that differ from moto's, by topic
account.py                the state beside moto's, and the call of moto
instance.py               the life cycle of an instance and its machine
metadata.py               IMDSv2
images.py, addresses.py   AMIs; private addresses
protocol.py               requests, responses and errors
moto_patches.py           changes to moto's classes; load_balancers.py has those for health checks
control.py                the lab's own API, for `hypervisor ctl`
"""
