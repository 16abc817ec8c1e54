"""Tokens, roles and policies, with which every service identifies and authorizes its caller."""
