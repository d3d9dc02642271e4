package home

import (
	"context"
	"encoding/json"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// LaneFact says one thing about where a lane leads. It is a row of weir.lane_facts.
type LaneFact struct {
	Lane    string `json:"exporter"`
	Mode    string `json:"mode"`
	Account string `json:"account"`
	Fact    string `json:"fact"`
	Value   string `json:"value"`
}

// noteFactsSQL adds the facts $1. It takes those of a lane that has none, and has sent live items, from weir.home.
// An address may hold a secret.
const noteFactsSQL = `
INSERT INTO weir.lane_facts (exporter, mode, account, fact, value)
SELECT exporter, mode, account, fact,
       CASE WHEN fact IN ('url', 'key') THEN encode(sha256(convert_to(value, 'UTF8')), 'hex') ELSE value END
  FROM (SELECT * FROM jsonb_populate_recordset(NULL::weir.lane_facts, $1::text::jsonb)
         UNION ALL
        SELECT lane.key, 'live', account, fact, value
          FROM weir.home, jsonb_each(destinations) lane (key, places), jsonb_array_elements(places) sent (place),
               jsonb_array_elements_text(coalesce(nullif(place -> 'accounts', 'null'), '[""]')) a (account), LATERAL (
               VALUES ('type', place ->> 'type'), ('url', place #>> '{place,url}'), ('account', place #>> '{place,account}'),
                      ('key', place #>> '{keys,0}')) f (fact, value)
         WHERE NOT EXISTS (SELECT FROM weir.lane_facts WHERE exporter = lane.key AND mode = 'live')) facts
 WHERE value <> ''
    ON CONFLICT DO NOTHING`

// NoteLaneFacts stores the facts that are new.
func NoteLaneFacts(ctx context.Context, db machine.DB, facts []LaneFact) error {
	text, _ := json.Marshal(facts) // texts: it can't fail
	_, err := db.Exec(ctx, noteFactsSQL, string(text))
	return fetch.Wrap("save each lane's destination", err)
}

const otherLanesSQL = `
SELECT DISTINCT other.exporter
  FROM weir.lane_facts own
  JOIN weir.lane_facts other USING (mode, fact, value)
 WHERE own.exporter = $1 AND other.exporter <> $1 AND mode = $2 AND fact IN ('account', 'key')
   AND weir.same_account(jsonb_build_object('lane', own.exporter, 'mode', mode, 'account', own.account),
                         jsonb_build_object('lane', other.exporter, 'mode', mode, 'account', other.account))`

// LanesOfAccount returns the other lanes that surely have, or have had, a lane's account in a mode.
func LanesOfAccount(ctx context.Context, db machine.DB, lane, mode string) ([]string, error) {
	return fetch.Values[string](ctx, db, "look for lanes with the same account", otherLanesSQL, lane, mode)
}

// renamedLanesSQL also looks at the latest items, which no round may have listed in weir.awaiting yet.
const renamedLanesSQL = `
SELECT old.exporter, min(own.exporter)
  FROM weir.lane_facts own
  JOIN weir.lane_facts old USING (mode, fact, value)
 WHERE own.exporter = ANY ($1) AND old.exporter <> ALL ($1) AND fact IN ('account', 'key')
   AND (own.account = old.account OR '' IN (own.account, old.account))
   AND (EXISTS (SELECT FROM weir.awaiting a WHERE (a.exporter, a.mode) = (old.exporter, old.mode))
        OR old.exporter IN (SELECT exporter FROM (SELECT * FROM weir.deliveries ORDER BY id DESC LIMIT 1000) d
                             WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL))
 GROUP BY 1
 ORDER BY 1`

// RenamedLane is a lane that is gone before its items were confirmed, and another one with its account.
type RenamedLane struct{ Old, New string }

// RenamedLanes returns those of which only New is among some lanes.
func RenamedLanes(ctx context.Context, db machine.DB, present []string) ([]RenamedLane, error) {
	return fetch.Structs[RenamedLane](ctx, db, "look for renamed lanes", renamedLanesSQL, present)
}
