package machine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Mapping holds the rules by which an exporter turns the feature in an item's payload into a meter. The claim for an
// item's first attempt stores the id of the claimer's Mapping with the item. Retries, and comparisons with the
// provider, use that stored rule (Item.FeatureRule). So a change of settings never moves usage to another meter once
// the provider may have received it.
//
// ORDER: a mapping is stored in weir.mappings before any claim refers to it.
type Mapping struct {
	id       int64
	versions []string
	rules    string // a JSON object, by feature
}

// NewMapping returns the mapping for items with one of the given mapping versions. rules has a rule for each feature: a
// JSON object with the string field "meter", and any other fields that the exporter needs.
func NewMapping(versions []string, rules map[string]json.RawMessage) (*Mapping, error) {
	text, err := json.Marshal(rules) // with sorted keys
	if err != nil {
		return nil, fmt.Errorf("mapping: %w", err)
	}
	digest := sha256.Sum256(fmt.Appendf(nil, "%q%s", versions, text))
	return &Mapping{
		id:       int64(binary.BigEndian.Uint64(digest[:])),
		versions: versions,
		rules:    string(text),
	}, nil
}

// FeatureRuleSQL selects Item.FeatureRule, for a row d of weir.deliveries and its row o of weir.outbox.
const FeatureRuleSQL = `CASE WHEN ` + sentFeatureSQL + ` THEN (
       SELECT rule FROM weir.feature_rule(d.exporter, o.payload ->> 'feature', o.mapping_version, d.mapping_id, d.first_attempt_at)) END`

// GuessedMeterSQL is true for the same d and o if the item may have been sent, but weir didn't record to which meter.
const GuessedMeterSQL = `(d.mapping_id IS NULL AND ` + sentFeatureSQL + `)`

const sentFeatureSQL = `d.first_attempt_at IS NOT NULL AND o.payload ? 'feature' AND o.payload ->> 'meter' IS NULL`

// storeMappingSQL locks its rows in one order, so relays that start together can't deadlock.
const storeMappingSQL = `
INSERT INTO weir.mappings (exporter, feature, id, versions, rule)
SELECT $1, key, $2, $3, value
  FROM jsonb_each($4::text::jsonb)
 ORDER BY key
    ON CONFLICT (exporter, feature, id) DO UPDATE SET used_at = now()`

// storedMapping identifies a mapping that a Store has written to weir.mappings. It includes the history, because the row
// may be missing after a failover or a restore.
type storedMapping struct {
	history  string
	exporter string
	id       int64
}

// storeMapping writes an exporter's mapping to weir.mappings, unless this store has already done so.
func (s *Store) storeMapping(ctx context.Context, exporter string, m *Mapping) error {
	key := storedMapping{history: s.home.History, exporter: exporter, id: m.id}
	if _, kept := s.mappings.Load(key); kept {
		return nil
	}
	if _, err := s.db.Exec(ctx, storeMappingSQL, exporter, m.id, m.versions, m.rules); err != nil {
		return fetch.Wrap("store the lane's mapping", err)
	}
	if _, mayRollBack := s.db.(pgx.Tx); !mayRollBack {
		s.mappings.Store(key, true)
	}
	return nil
}

const featureRulesSQL = `
SELECT d.id, ` + FeatureRuleSQL + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
 WHERE d.id = ANY ($1::bigint[])`

// loadFeatureRules sets FeatureRule in claimed items. It queries the database only if some items were attempted before and
// may have a feature in their payload.
func (s *Store) loadFeatureRules(ctx context.Context, items []Item) error {
	var ids []int64
	retries := map[int64]*Item{}
	for i := range items {
		if it := &items[i]; !it.Untried && bytes.Contains(it.Payload, []byte(`"feature"`)) {
			ids = append(ids, it.ID)
			retries[it.ID] = it
		}
	}
	if len(ids) == 0 {
		return nil
	}
	var id int64
	var rule []byte
	rows := fetch.Rows(ctx, s.db, "read the mappings of earlier attempts", featureRulesSQL, ids)
	return rows.Each([]any{&id, &rule}, func() error {
		retries[id].FeatureRule = rule
		return nil
	})
}
