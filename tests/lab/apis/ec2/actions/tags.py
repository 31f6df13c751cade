"""Tags."""

from ..protocol import instance_not_found, volume_not_found


def create_tags(account, request):
    for resource_id in request.list_param("ResourceId"):
        if resource_id.startswith("i-") and not request.backend.get_instance_by_id(resource_id):
            raise instance_not_found(resource_id)
        if resource_id.startswith("vol-") and resource_id not in request.backend.volumes:
            raise volume_not_found(resource_id)
    return account.forward(request)


def delete_with_tags(account, request):
    """Deletes a resource, and its tags, which moto would keep."""
    response = account.forward(request)
    if response.ok:
        for value in request.params.values():
            request.backend.tags.pop(value, None)
    return response
