# The receiver notifies nobody. Add your email, chat or pager to it.
route: {receiver: default, group_by: [alertname]}
receivers:
  - name: default
