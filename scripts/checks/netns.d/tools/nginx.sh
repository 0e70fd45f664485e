# shellcheck shell=bash

# reverse_proxy SPACE ADDRESS UPSTREAM: nginx with the location block of docs/guides/networks.md, under a new CA in $W/ca.pem.
# Ports 443 (TLS) and 8080 serve /node/; port 80 redirects to 443; /plain/ forwards no WebSocket upgrade.
reverse_proxy() {
  local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1)
  "${new[@]}" -keyout "$W/ca.key" -out "$W/ca.pem" -subj /CN=ca 2>/dev/null
  "${new[@]}" -keyout "$W/site.key" -out "$W/site.pem" -subj /CN=site -CA "$W/ca.pem" -CAkey "$W/ca.key" \
    -addext "subjectAltName=IP:$2" -addext basicConstraints=CA:FALSE 2>/dev/null
  cat >"$W/nginx.conf" <<CONF
daemon off; master_process off; pid $W/nginx.pid; events {}
http {
  access_log off;
  server { listen 80; return 301 https://\$host\$request_uri; }
  server {
    listen 443 ssl; listen 8080;
    ssl_certificate $W/site.pem; ssl_certificate_key $W/site.key;
    $(sed -n "/^location /,/^}/{s/127.0.0.1:7420/$3/;p}" docs/guides/networks.md)
    location /plain/ { proxy_pass http://$3/; }
  }
}
CONF
  at "$1" nginx -e "$W/nginx.log" -c "$W/nginx.conf" &
  await nginx bound "$1" 443
}

# dial_fails NODE TEXT: whether the last error of a configured peer contains TEXT.
dial_fails() { status_has "$1" "any(.peers[]; .error.message // \"\" | contains(\"$2\"))"; }
