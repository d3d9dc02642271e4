-- Django with dj-stripe: UUIDs, prefixed tables, the tenant behind an API key, and a column that names the meter.
CREATE TABLE django_migrations (id bigserial PRIMARY KEY, applied timestamptz);
CREATE TABLE django_admin_log (id serial PRIMARY KEY, action_time timestamptz, action_flag smallint);
CREATE TABLE djstripe_customer (djstripe_id bigserial PRIMARY KEY, id varchar(255) UNIQUE, balance bigint,
    created timestamptz, date_purged timestamptz);
CREATE TABLE djstripe_subscription (djstripe_id bigserial PRIMARY KEY, quantity int, created timestamptz,
    customer_id varchar(255) REFERENCES djstripe_customer (id));
CREATE TABLE teams_team (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), created timestamptz,
    customer_id bigint REFERENCES djstripe_customer, subscription_id bigint REFERENCES djstripe_subscription);
CREATE TABLE api_apikey (id bigserial PRIMARY KEY, team_id uuid NOT NULL REFERENCES teams_team, created timestamptz);
CREATE TABLE api_usageevent (id bigserial PRIMARY KEY, api_key_id bigint REFERENCES api_apikey, metric varchar(20),
    quantity numeric(12, 2), is_billable boolean DEFAULT true, "timestamp" timestamptz DEFAULT now());
INSERT INTO djstripe_customer (id) VALUES ('cus_Q1');
INSERT INTO djstripe_subscription (customer_id) VALUES ('cus_Q1');
INSERT INTO teams_team (customer_id) VALUES (1), (NULL);
INSERT INTO api_apikey (team_id) SELECT id FROM teams_team ORDER BY customer_id;
INSERT INTO api_usageevent (api_key_id, metric, quantity) VALUES (1, 'sms', 1), (1, 'Voice minutes', 30);

INSERT INTO api_usageevent (api_key_id, metric, quantity, is_billable)
VALUES (1, 'sms', 3, true), (1, 'sms', 4, false), (1, 'Voice minutes', 12, true), (2, 'sms', 5, true);
