usage:
  meters:
    tokens: {}
