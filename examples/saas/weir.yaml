usage:
  # Which customer pays for each tenant (account). A tenant without a customer is free.
  customers_query: |
    SELECT t.id AS tenant_key,
           nullif(t.stripe_customer_id, '') AS customer
      FROM public.accounts t
  keep_windows: 400d # how long weir keeps its hourly sums, to explain a bill; it never deletes your rows
  # Usage that no invoice can bill: waive it, carry it to the next invoice, or ask you. Amounts are cents.
  unbilled:
    default: waive up to 500
  # Your tables whose rows weir bills. After you change this section, run weir migrate up.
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
      every: 5m # send usage this often, so that little is unsent when a customer cancels
      carry_forward: true # bill usage that missed its invoice on the next one, if it costs no more there
      write_off_up_to: 100 # otherwise write off at most this quantity; weir asks you about larger ones
    output_tokens:
      every: 5m
      carry_forward: true
      write_off_up_to: 100
