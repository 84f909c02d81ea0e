from django.conf import settings
from django.urls import include, path, re_path
from django.views.static import serve

urlpatterns = [
    path("admin/", include("wagtail.admin.urls")),
    path("documents/", include("wagtail.documents.urls")),
    re_path("^media/images/(?P<path>.*)", serve, {"document_root": f"{settings.MEDIA_ROOT}/images"}),
    path("", include("wagtail.urls")),
]
