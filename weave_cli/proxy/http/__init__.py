"""The proxy's HTTP server and its relay to Docker.

New engines add API calls, and the proxy changes only a few. So it parses HTTP only to find where a request
ends. aiohttp is not suitable: it has no half-closed connections, and no hijacking without `Upgrade`.
"""
