curl 'http://shop.example/login' -u ann:hunter22 --json '{"a":[1,"${x}"]}' --proxy http://p.example
curl -H "X-Key: $KEY" $'http://shop.example/a\x62' -F a=b \
  -G
