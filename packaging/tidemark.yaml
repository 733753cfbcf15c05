# Configuration of the service tidemark. `tidemark config-reference` lists all keys with their defaults.
# After a change: systemctl reload tidemark. Some keys need a restart; the log names them.

# The service can write only here. Another data_dir or blocks.store needs ReadWritePaths=: see `systemctl edit tidemark`.
data_dir: /var/lib/tidemark

# How long samples are kept, such as 90d or 2y. 0s keeps them forever.
retention: 0s

# Without http.web_config_file, everybody who reaches this port can read and write. Use "127.0.0.1:9009" if only this machine may.
http:
  listen: ":9009"
