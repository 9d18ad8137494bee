"""Reverse proxies in front of a member: their programs, and the configuration of nginx."""

import os
import shutil

import pytest

NGINX = """
daemon off;
pid {directory}/nginx.pid;
error_log {directory}/nginx.log;
events {{}}
http {{
  access_log off;
  client_body_temp_path {directory}/body;
  proxy_temp_path {directory}/proxy;
  fastcgi_temp_path {directory}/fastcgi;
  uwsgi_temp_path {directory}/uwsgi;
  scgi_temp_path {directory}/scgi;
  server {{
    listen 127.0.0.1:{port} ssl http2;
    ssl_certificate {cert};
    ssl_certificate_key {key};
    location /etcdserverpb. {{ grpc_pass {grpc}://127.0.0.1:{member}; }}
    location / {{ proxy_pass {http}://127.0.0.1:{member}; }}
  }}
}}
"""


def reverse_proxy(name: str) -> str:
    """The path of a program such as nginx. Skips the test if it is not installed."""
    return shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin") or pytest.skip(f"apt-get install {name}")
