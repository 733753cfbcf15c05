# Configuration of the service tidemark. `tidemark config-reference` lists all keys with their defaults.
# After a change: systemctl reload tidemark. Some keys need a restart; the log names them.

# The service can write only here. Another data_dir or blocks.store needs ReadWritePaths=: see `systemctl edit tidemark`.
data_dir: /var/lib/tidemark

# How long samples are kept, such as 90d or 2y. 0s keeps them forever.
retention: 0s

# Only this machine is served until there are users. For others, enable these lines, add a user, and restart the service:
#   tidemark user add prometheus --web.config.file /etc/tidemark/web.yaml
# http:
#   web_config_file: /etc/tidemark/web.yaml
