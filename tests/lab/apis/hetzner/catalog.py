"""Locations, server types, images and prices. The prices are the lab's own: only their form is Hetzner's."""

from .protocol import ApiError, invalid, page_of, route

VAT_PERCENT = 19
HOURS_PER_MONTH = 624  # after which a resource costs its monthly price
INCLUDED_TRAFFIC = 20 << 40
VOLUME_PRICE, IPV4_PRICE = 0.05, 0.5  # per GB and month; per month
EUROPE, AMERICA = ("fsn1", "nbg1", "hel1"), ("ash", "hil")
EVERYWHERE = (*EUROPE, *AMERICA, "sin")
RETIRED = {"announced": "2025-10-16T06:00:00Z", "unavailable_after": "2025-12-31T23:59:59Z"}

LOCATIONS = [
    dict(id=id, name=name, description=city, country=country, city=city, latitude=north, longitude=east, network_zone=zone)
    for id, name, country, city, north, east, zone in [
        (1, "fsn1", "DE", "Falkenstein", 50.48, 12.37, "eu-central"),
        (2, "nbg1", "DE", "Nuremberg", 49.45, 11.08, "eu-central"),
        (3, "hel1", "FI", "Helsinki", 60.17, 24.94, "eu-central"),
        (4, "ash", "US", "Ashburn, VA", 39.05, -77.49, "us-east"),
        (5, "hil", "US", "Hillsboro, OR", 45.54, -122.95, "us-west"),
        (6, "sin", "SG", "Singapore", 1.28, 103.83, "ap-southeast"),
    ]
]
NETWORK_ZONES = sorted({location["network_zone"] for location in LOCATIONS})

# ID, name, cores, GB of memory, GB of disk, monthly price in Europe, locations, and locations where it is retired
SERVER_TYPES = [
    (22, "cpx11", 2, 2, 40, 5, (*EUROPE, *AMERICA), EUROPE),
    (45, "cax11", 2, 4, 40, 4.5, EUROPE, ()),
    (93, "cax21", 4, 8, 80, 8, EUROPE, ()),
    (96, "ccx13", 2, 8, 80, 16, EVERYWHERE, ()),
    (97, "ccx23", 4, 16, 160, 32, EVERYWHERE, ()),
    (109, "cpx22", 2, 4, 80, 8, (*EUROPE, "sin"), ()),
    (110, "cpx32", 4, 8, 160, 14, (*EUROPE, "sin"), ()),
    (114, "cx23", 2, 4, 40, 4, EUROPE, ()),
    (115, "cx33", 4, 8, 80, 6.5, EUROPE, ()),
    (116, "cx43", 8, 16, 160, 12, EUROPE, ()),
]


def amount(net):
    return {"net": "%.10f" % net, "gross": "%.16f" % (net * (100 + VAT_PERCENT) / 100)}


def prices(monthly, locations=EVERYWHERE, has_traffic=True):
    traffic = {"included_traffic": INCLUDED_TRAFFIC, "price_per_tb_traffic": amount(1)} if has_traffic else {}
    by_location = {name: monthly if name in EUROPE else monthly * 1.25 for name in locations}
    return [
        {"location": name, "price_hourly": amount(round(net / HOURS_PER_MONTH, 4)), "price_monthly": amount(net), **traffic}
        for name, net in by_location.items()
    ]


def server_types(sold_out):
    """`sold_out` has pairs of a type and a location. The field `deprecated` was removed on 2026-11-02."""
    return [
        {
            "id": id,
            "name": name,
            "description": name.upper(),
            "category": {"cpx": "regular_purpose", "ccx": "general_purpose"}.get(name[:3], "cost_optimized"),
            "cores": cores,
            "memory": memory,
            "disk": disk,
            "storage_type": "local",
            "cpu_type": "dedicated" if name.startswith("ccx") else "shared",
            "architecture": "arm" if name.startswith("cax") else "x86",
            "deprecation": None,
            "prices": prices(monthly, locations),
            "locations": [
                {
                    "id": location["id"],
                    "name": location["name"],
                    "deprecation": RETIRED if location["name"] in retired else None,
                    "available": location["name"] not in retired and (name, location["name"]) not in sold_out,
                    "recommended": location["name"] not in retired,
                }
                for location in LOCATIONS
                if location["name"] in locations
            ],
        }
        for id, name, cores, memory, disk, monthly, locations, retired in SERVER_TYPES
    ]


# Each name exists once for each architecture. All boot the lab's image.
IMAGES = [
    {
        "id": id + offset,
        "type": "system",
        "status": "available",
        "name": flavor + "-" + version,
        "description": flavor.title() + " " + version,
        "architecture": architecture,
        "os_flavor": flavor,
        "os_version": version,
        "image_size": None,
        "disk_size": 5,
        "created": "2025-08-18T06:00:00Z",
        "created_from": None,
        "bound_to": None,
        "rapid_deploy": True,
        "protection": {"delete": False},
        "deprecation": None,
        "deleted": None,
        "labels": {},
    }
    for id, flavor, version in [(114690387, "debian", "12"), (161547269, "ubuntu", "24.04"), (310554929, "debian", "13")]
    for offset, architecture in enumerate(["x86", "arm"])
]

LOAD_BALANCER_TYPES = [
    {
        "id": id,
        "name": name,
        "description": name.upper(),
        "max_connections": 10000 << (id - 1),
        "max_services": services,
        "max_targets": targets,
        "max_assigned_certificates": certificates,
        "deprecation": None,
        "prices": prices(monthly),
    }
    for id, name, services, targets, certificates, monthly in [
        (1, "lb11", 5, 25, 10, 7.5),
        (2, "lb21", 15, 75, 25, 21.5),
        (3, "lb31", 30, 150, 50, 43),
    ]
]


def lookup(entries, body, name):
    """Returns the entry whose ID or name is in a field of a request."""
    reference = str(body.get(name, (str, int)))
    for entry in entries:
        if reference in (str(entry["id"]), entry["name"]):
            return entry
    raise invalid(name, "unknown %s %s" % (name.replace("_", " "), reference))


def read_location(body):
    if "datacenter" in body:
        raise invalid("datacenter", "was removed on 2026-07-01; use location")
    return lookup(LOCATIONS, body, "location")


def add_routes(kind, entries_of, filters=("name",)):
    @route("GET /%ss" % kind)
    def list_entries(project, request):
        # No entry has labels.
        entries = [] if request.parameter("label_selector") else entries_of(project)
        return page_of(request, kind + "s", entries, filters)

    @route("GET /%ss/{id}" % kind)
    def get_entry(project, request):
        for entry in entries_of(project):
            if entry["id"] == request.id:
                return {kind: entry}
        raise ApiError("not_found", "%s not found" % kind)


add_routes("location", lambda _: LOCATIONS)
add_routes("server_type", lambda project: server_types(project.sold_out))
add_routes("image", lambda _: IMAGES, ("name", "type", "status", "architecture"))
add_routes("load_balancer_type", lambda _: LOAD_BALANCER_TYPES)


@route("GET /pricing")
def pricing(_project, _request):
    def priced(entries):
        return [{key: entry[key] for key in ("id", "name", "prices")} for entry in entries]

    floating_prices = [{"location": name, "price_monthly": amount(3)} for name in EVERYWHERE]
    return {
        "pricing": {
            "currency": "EUR",
            "vat_rate": "%.6f" % VAT_PERCENT,
            "server_types": priced(server_types(())),
            "load_balancer_types": priced(LOAD_BALANCER_TYPES),
            "primary_ips": [
                {"type": "ipv4", "prices": prices(IPV4_PRICE, has_traffic=False)},
                {"type": "ipv6", "prices": prices(0, has_traffic=False)},
            ],
            "floating_ips": [{"type": version, "prices": floating_prices} for version in ("ipv4", "ipv6")],
            "floating_ip": {"price_monthly": amount(3)},
            "volume": {"price_per_gb_month": amount(VOLUME_PRICE)},
            "image": {"price_per_gb_month": amount(0.01)},
            "server_backup": {"percentage": "20.000000"},
        }
    }
