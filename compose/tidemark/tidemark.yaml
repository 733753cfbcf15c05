# docs/reference/configuration.md has all keys. Without a retention, data is kept forever.
data_dir: /var/lib/tidemark
http:
  # There are no users, so other names are refused. A website could otherwise reach Tidemark through your browser.
  allowed_hosts: [tidemark, tidemark-1, tidemark-2, tidemark-3]
ruler:
  external_url: http://localhost:9009
