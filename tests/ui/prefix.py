"""A filter for `wsgi_filters` that does what a proxy does which has the cloud under a path."""

PREFIX = "/lab/cloud"


def stripped(application):
    def filtered(environ, start_response):
        environ["PATH_INFO"] = environ["PATH_INFO"].removeprefix(PREFIX)
        return application(environ, start_response)

    return filtered
