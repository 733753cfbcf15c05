"""Runs another maker's server, such as Prometheus or VictoriaMetrics, with the methods of a Tidemark process."""
from tidemark import Tidemark


class Peer(Tidemark):
    """`words` are the command. Fields such as {port}, {data_dir} and {config_path} in them are filled in."""

    def __init__(self, *words, config="{}", env=None):
        super().__init__(config=config, env=env)
        self.words = words

    def command(self):
        return [str(word).format(**vars(self)) for word in self.words]

    def start(self):
        return self.launch().wait_for("/-/ready")
