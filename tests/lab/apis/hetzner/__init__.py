"""The Hetzner Cloud API over the lab's machines. It needs only Python's standard library. tests/lab/hetzner starts it.

    command.py     the commands, their options, and the start of the API
    endpoint.py    HTTP: tokens, the rate limit, injected faults and the call log
    protocol.py    errors, routes, the fields of requests, and pages
    labels.py      the rules of labels, and label selectors
    catalog.py     locations, server types, images and prices
    project.py     the state of the project, and its actions
    resources/     one module for each kind of resource, with its calls
    machine.py     the machine of a server, and its metadata service; `cloud-init` runs in it at each boot
    control.py     the commands of `hetzner ctl`

The sources are docs.hetzner.cloud/cloud.spec.json of June 2026, later entries of Hetzner's changelog, and the Python client
`hcloud`. A comment with "Assumption" marks behaviour that they leave open.
"""
