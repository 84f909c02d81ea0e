"""The job `migrate` applies these before the services are updated."""
