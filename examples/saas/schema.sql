CREATE TABLE accounts (id bigserial PRIMARY KEY, stripe_customer_id text);
CREATE TABLE requests (
    id            bigserial PRIMARY KEY,
    account_id    bigint NOT NULL REFERENCES accounts,
    model         text,
    input_tokens  integer NOT NULL,
    output_tokens integer NOT NULL,
    created_at    timestamptz NOT NULL DEFAULT now()
);
INSERT INTO accounts (stripe_customer_id) VALUES ('cus_Q1'), (NULL);
