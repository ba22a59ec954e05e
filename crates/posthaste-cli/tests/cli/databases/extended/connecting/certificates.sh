# Creates the test certificates in the current directory.
key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)

self_signed() { # NAME COMMON_NAME
  openssl req -x509 "${key[@]}" -subj "/CN=$2" -keyout "$1.key" -out "$1.crt"
}

# Without an extension, OpenSSL before 3.2 issues an X.509 v1 certificate.
issue() { # NAME COMMON_NAME ISSUER [EXTENSION]
  echo "${4:-}" >extension
  openssl req -new "${key[@]}" -subj "/CN=$2" -keyout "$1.key" |
    openssl x509 -req -CA "$3.crt" -CAkey "$3.key" -CAcreateserial ${4:+-extfile extension} -out "$1.crt"
}

self_signed ca root
self_signed other-ca root
self_signed self-signed 127.0.0.1
issue modern server ca subjectAltName=IP:127.0.0.1,DNS:db.test
issue other-name server ca subjectAltName=DNS:db.test
# Like the certificate that MySQL generates for itself.
issue nameless server ca basicConstraints=CA:FALSE
issue common-name 127.0.0.1 ca basicConstraints=CA:FALSE
issue client certified ca extendedKeyUsage=clientAuth
issue client-v1 certified ca
key=(-newkey rsa:2048 -nodes)
issue intermediate intermediate ca basicConstraints=critical,CA:TRUE
issue v1 127.0.0.1 intermediate
cat intermediate.crt >>v1.crt
openssl pkey -in client.key -aes128 -passout pass:phrase -out encrypted.key
openssl pkcs8 -topk8 -nocrypt -in client.key -outform DER -out client.pk8

printf '[ca]\ndefault_ca=ca\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\ndefault_crl_days=30\n' >ca.conf
touch index
echo 01 >number
ca=(openssl ca -config ca.conf -cert ca.crt -keyfile ca.key)
"${ca[@]}" -gencrl -out empty.crl
"${ca[@]}" -revoke modern.crt
"${ca[@]}" -gencrl -out revoked.crl
chmod 600 ./*.key
