"""A Wagtail site with the default home page."""
