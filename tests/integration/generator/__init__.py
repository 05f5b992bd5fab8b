"""Generates requests from the command table, and checks that a cluster survives each of them."""
