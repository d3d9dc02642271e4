-- The parts with which a claim chooses the route of an item: see route.go. d is the item's row in weir.deliveries, and o its
-- row in weir.outbox.

-- part: note_route when routes
       streamed = coalesce(:stored_route, :new_route),

-- part: stored_route
d.streamed

-- part: stored_route when lost_routes
-- The lost history may have handed a first claim for the stream back, and then sent the item as a single call.
CASE WHEN NOT (d.streamed AND d.state = 'leased' AND d.attempts = 1 AND :route_may_be_lost) THEN d.streamed END

-- part: new_route
:chosen_route

-- part: new_route when lost_routes
-- Such an item gets none, so that it is still known to be one if the relay dies before it has handed it back.
CASE WHEN NOT :route_may_be_lost THEN :chosen_route END

-- part: chosen_route
:usually_streamed::boolean

-- part: chosen_route when overflow
due.overflows

-- part: stream_takes
-- Batches overtake each other, and Stripe documents only positive integers for them. Raw usage gathers instead.
(o.subject_kind NOT IN ('window', 'adjustment') AND o.payload ->> 'value' ~ '^[1-9][0-9]*$' AND o.payload ->> 'original' IS NULL)

-- part: route_may_be_lost
false

-- part: route_may_be_lost when lost_routes
-- As Age.LostRoute, but to the fraction of a second.
(:stream_takes AND least(coalesce(d.cleared_at, o.inserted_at),
                         CASE WHEN (d.cleared_at > o.inserted_at) IS NOT TRUE THEN :used_at + :fraction_of_used_at END)
                   < :lost_until::timestamptz) IS TRUE

-- part: fraction_of_used_at
coalesce(substring(o.payload ->> 'timestamp' FROM '[0-9]{2}([.][0-9]{1,6})[0-9]*[Z+-]')::float8, 0) * interval '1 second'

-- part: name_of_meter
coalesce(o.payload ->> 'meter', 'feature ' || (o.payload ->> 'feature'))

-- part: may_overflow
coalesce(d.streamed,
         d.first_attempt_at IS NULL AND :meters::text::jsonb ? :name_of_meter AND :stream_takes AND NOT (:route_may_be_lost),
         false)

-- part: routes when overflow
-- The CTE due has locked the items. One of each customer and meter can have a single call, unless another is in flight, and
-- as long as there are calls left. Items that can't overflow get those first.
, turns AS MATERIALIZED (
    SELECT d.id, d.first_attempt_at, d.streamed, :may_overflow AS may_overflow,
           concat(o.payload ->> 'customer', ' ', coalesce(:meters::text::jsonb ->> :name_of_meter, :name_of_meter)) COLLATE "C" AS key
      FROM due d
      JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
), calls AS (
    SELECT ARRAY(SELECT id
                   FROM (SELECT DISTINCT ON (key) id, may_overflow
                           FROM turns
                          WHERE streamed IS NOT TRUE AND key <> ALL (:busy::text[])
                          ORDER BY key, may_overflow, id) firsts
                  ORDER BY may_overflow, id
                  LIMIT :calls) AS ids
), routed AS (
    SELECT id, first_attempt_at, id <> ALL (calls.ids) AS overflows
      FROM turns, calls
     WHERE may_overflow OR id = ANY (calls.ids)
)

-- part: locked_items when overflow
routed due

-- part: only_waiting when overflow
-- What a claim may have left out.
 WHERE NOT (SELECT :may_overflow FROM (SELECT due.*) d)
