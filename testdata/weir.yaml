lanes:
  events:
    type: printer
