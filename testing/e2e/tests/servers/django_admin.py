"""Django's admin with the user `ann` and a model of notes, on a free port. `/groups` and `/logins` show its data."""

import socket
import sys

import django
import uvicorn
from django.conf import settings

APPS = ["admin", "auth", "contenttypes", "sessions", "messages", "staticfiles"]
settings.configure(
    SECRET_KEY="only for tests",
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    STATIC_URL="/static/",
    INSTALLED_APPS=[f"django.contrib.{app}" for app in APPS],
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.sqlite3",
            "NAME": "django.sqlite",
            "OPTIONS": {
                "timeout": 60,
                "transaction_mode": "IMMEDIATE",
                "init_command": "PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF",
            },
        }
    },
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {
                "context_processors": [
                    "django.template.context_processors.request",
                    "django.contrib.auth.context_processors.auth",
                    "django.contrib.messages.context_processors.messages",
                ]
            },
        }
    ],
)
django.setup()


def routes():
    from django.contrib import admin
    from django.contrib.admin.models import LogEntry
    from django.contrib.auth.models import Group
    from django.contrib.sessions.models import Session
    from django.db import connection, models
    from django.http import JsonResponse
    from django.urls import path

    class Note(models.Model):
        text = models.CharField(max_length=80)

        class Meta:
            app_label = "auth"

    admin.site.register(Note)
    with connection.schema_editor() as editor:
        editor.create_model(Note)

    def groups(_request):
        names = list(Group.objects.values_list("name", flat=True))
        changes = list(LogEntry.objects.values_list("action_flag", "object_id"))
        return JsonResponse({"names": names, "changes": changes, "notes": Note.objects.count()})

    def logins(_request):
        return JsonResponse({"sessions": Session.objects.count()})

    return [path("admin/", admin.site.urls), path("groups", groups), path("logins", logins)]


def serve():
    from django.contrib.auth.models import User
    from django.contrib.staticfiles.handlers import ASGIStaticFilesHandler
    from django.core.asgi import get_asgi_application
    from django.core.management import call_command

    call_command("migrate", verbosity=0)
    User.objects.create_superuser("ann", password=sys.argv[1])
    listener = socket.create_server(("127.0.0.1", 0), backlog=200)
    print("listening on", listener.getsockname()[1], flush=True)
    app = ASGIStaticFilesHandler(get_asgi_application())
    # A recorded pause can end just when the default of 5 s closes its connection.
    uvicorn.Server(uvicorn.Config(app, timeout_keep_alive=600, lifespan="off")).run(sockets=[listener])


urlpatterns = routes()
serve()
