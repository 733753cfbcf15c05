"""The base of tests that run an older and a newer version of Tidemark in one cluster, self.cluster."""
import unittest


class TwoVersions(unittest.TestCase):
    def switch(self, node, newer):
        """Sets the version that the process will have after its next start."""
        raise NotImplementedError

    def restart(self, nodes, newer, kill=False):
        """Restarts the nodes with another version, and waits until all is well."""
        for node in nodes:
            if kill:
                node.kill()
            else:
                self.assertEqual(node.stop(), 0, node.log_tail())
            self.switch(node, newer)
            node.launch()
        for node in nodes:
            node.wait_for("/-/ready", 120)
        if nodes[0].role == "ingester":
            self.cluster.wait_settled()
