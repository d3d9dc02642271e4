package weirtest_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/weirtest"
)

func TestQuantityForADimension(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	f := &failing{TB: t}
	w := weirtest.New(f, db.URL(), configured(t, "usage: {meters: {tokens: {dimensions: [model, region]}, calls: {}}}"))
	db.Exec(t, `
INSERT INTO weir.usage (tenant_key, meter, value, dimensions, at)
VALUES ('cus_1', 'tokens', 1, '{"model": "large", "region": "eu"}', now()),
       ('cus_1', 'tokens', 20, '{"model": "large", "region": "us"}', now() + interval '3 hours'),
       ('cus_1', 'tokens', 300, '{"region": "us"}', now() + interval '3 hours'),
       ('cus_2', 'tokens', 4000, '{"model": "large"}', now());
SELECT weir.enqueue('t', 'r', 'test', payload => jsonb_build_object(
       'customer', 'cus_1', 'meter', 'calls', 'value', '5', 'timestamp', now(), 'dimensions', '{"plan": "pro"}'::jsonb))`)
	type with = map[string]string
	w.AssertBilledWith("cus_1", "tokens", with{"model": "large"}, 21)
	w.AssertBilledWith("cus_1", "tokens", with{"model": "large", "region": "eu"}, 1)
	w.AssertBilledWith("cus_1", "tokens", with{"model": ""}, 300)
	w.AssertBilledWith("cus_1", "tokens", with{"model": "small"}, 0)
	w.AssertBilledWith("cus_1", "calls", with{"plan": "pro"}, 5)
	if f.failures != 0 {
		t.Fatal(f.said)
	}
	w.AssertBilledWith("cus_1", "tokens", with{"model": "large"}, 321)
	w.AssertBilledWith("cus_1", "tokens", with{"modle": "large"}, 0)
	if f.failures != 2 {
		t.Errorf("a wrong quantity and a misspelt key: got %d failures:\n%s", f.failures, f.said)
	}
}
