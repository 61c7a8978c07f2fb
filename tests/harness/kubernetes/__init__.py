"""Kubernetes for the tests of the Helm chart, inside the network of a private container engine.

The control plane is real. The kubelet, cluster DNS and kube-proxy are stand-ins that follow the API server's objects.
"""
