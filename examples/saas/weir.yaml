usage:
  customers_from: public.weir_customers # who pays; a tenant without a customer is free
  keep_windows: 400d # how long weir can explain a bill; it never deletes rows of your tables
  meters:
    # To set up another database for these meters, run:
    # weir init --table public.requests --tenant account_id --customer public.accounts.stripe_customer_id --at created_at --meter input_tokens --meter output_tokens --old-job no --apply
    input_tokens:
      every: 5m # send this often, so that a cancellation misses little
      carry_forward: true # bill usage that missed its invoice on the next one, at no higher cost
      write_off_up_to: 100 # otherwise waive up to this quantity; more needs you
    output_tokens:
      every: 5m
      carry_forward: true
      write_off_up_to: 100
