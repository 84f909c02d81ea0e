"""A site that stores orders, and ships them in the background."""
