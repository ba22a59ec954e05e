from django.apps import AppConfig


class PosthasteConfig(AppConfig):
    name = "posthaste_client.django"
    label = "posthaste"
