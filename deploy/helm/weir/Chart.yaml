apiVersion: v2
name: weir
description: Delivers a Postgres outbox to Stripe and other destinations, once in effect
version: 0.1.0
kubeVersion: ">=1.25.0-0"
home: https://github.com/weir-relay/weir
