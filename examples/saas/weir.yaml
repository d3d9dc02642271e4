usage:
  # Who pays. A tenant without a customer is free.
  customers_query: |
    SELECT t.id AS tenant_key,
           nullif(t.stripe_customer_id, '') AS customer
      FROM public.accounts t
  keep_windows: 400d # how long weir can explain a bill; it never deletes rows of your tables
  # What becomes of usage that no invoice can take: waive, carry or ask. Amounts are cents.
  unbilled:
    default: waive up to 500
  # After a change, weir migrate up makes a database agree.
  tables:
    requests:
      table: public.requests
      tenant: account_id
      at: created_at
      meters:
        input_tokens:
          value: input_tokens
        output_tokens:
          value: output_tokens
  meters:
    input_tokens:
      every: 5m # send this often, so that a cancellation misses little
      carry_forward: true # bill usage that missed its invoice on the next one, at no higher cost
      write_off_up_to: 100 # otherwise write off a late remainder up to this quantity; more needs you
    output_tokens:
      every: 5m
      carry_forward: true
      write_off_up_to: 100
