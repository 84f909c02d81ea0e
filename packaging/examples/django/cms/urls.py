from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import path

from .celery import ship
from .models import Order


def home(request: HttpRequest) -> HttpResponse:
    return HttpResponse("Version 1\n")


def orders(request: HttpRequest) -> HttpResponse:
    if request.method == "POST":
        order = Order.objects.create(item=request.body.decode())
        ship.delay(order.item)
        return HttpResponse(status=201)
    return JsonResponse(dict(Order.objects.values_list("item", "is_shipped")))


urlpatterns = [path("", home), path("orders", orders)]
