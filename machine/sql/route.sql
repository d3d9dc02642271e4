-- The parts with which a claim chooses the route of an item: see route.go. d is the item's row in weir.deliveries, and o its
-- row in weir.outbox.

-- part: note_route when routes
       streamed = coalesce(:stored_route, :new_route),

-- part: stored_route
d.streamed

-- part: stored_route when lost_routes
-- In commits that were lost, a relay may have released this first claim for the stream unsent, and then sent the item
-- as a single call. So the stored route is discarded.
CASE WHEN NOT (d.streamed AND d.state = 'leased' AND d.attempts = 1 AND :route_may_be_lost) THEN d.streamed END

-- part: new_route
:chosen_route

-- part: new_route when lost_routes
-- An item that lost commits may have routed gets no route. So it is still recognised as such if the relay dies before
-- releasing it.
CASE WHEN NOT :route_may_be_lost THEN :chosen_route END

-- part: chosen_route
:usually_streamed::boolean

-- part: chosen_route when overflow
due.overflows

-- part: stream_takes
-- True if the item can go through Stripe's stream. Batches can overtake each other, and Stripe documents only positive
-- integers for them. Windows of raw usage don't need the stream: while they wait, more usage is added up into one item.
(o.subject_kind NOT IN ('window', 'adjustment') AND o.payload ->> 'value' ~ '^[1-9][0-9]*$' AND o.payload ->> 'original' IS NULL)

-- part: route_may_be_lost
false

-- part: route_may_be_lost when lost_routes
-- The same test as Age.LostRoute, but exact to the fraction of a second.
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
-- Chooses the routes of the items that the CTE due has locked. For each pair of customer and meter, one item can get a
-- single call, unless a call for that pair is in flight. At most :calls items get one, and items that can't use the
-- stream come first. The remaining items go to the stream if they can, and otherwise aren't claimed.
, candidates AS MATERIALIZED (
    SELECT d.id, d.first_attempt_at, d.streamed, :may_overflow AS may_overflow,
           concat(o.payload ->> 'customer', ' ', coalesce(:meters::text::jsonb ->> :name_of_meter, :name_of_meter)) COLLATE "C" AS key
      FROM due d
      JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
), calls AS (
    SELECT ARRAY(SELECT id
                   FROM (SELECT DISTINCT ON (key) id, may_overflow
                           FROM candidates
                          WHERE streamed IS NOT TRUE AND key <> ALL (:busy::text[])
                          ORDER BY key, may_overflow, id) firsts
                  ORDER BY may_overflow, id
                  LIMIT :calls) AS ids
), routed AS (
    SELECT id, first_attempt_at, id <> ALL (calls.ids) AS overflows
      FROM candidates, calls
     WHERE may_overflow OR id = ANY (calls.ids)
)

-- part: locked_items when overflow
routed due

-- part: only_waiting when overflow
-- Keeps only the items that can't use the stream, since a claim may have skipped those.
 WHERE NOT (SELECT :may_overflow FROM (SELECT due.*) d)
