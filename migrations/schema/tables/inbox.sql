-- Consumers' side: which messages have been handled. Written in the transaction of the effect.
CREATE TABLE weir.inbox (
    consumer    text COLLATE "C" NOT NULL,
    message_id  text COLLATE "C" NOT NULL,
    received_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    digest      bytea,                                                       -- SHA-256 of the content; NULL: the consumer has given none

    CONSTRAINT inbox_pkey PRIMARY KEY (consumer, message_id),
    CONSTRAINT inbox_consumer_check CHECK (consumer <> ''),
    CONSTRAINT inbox_message_id_check CHECK (message_id <> '')
);
