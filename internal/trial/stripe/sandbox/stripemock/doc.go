// Package stripemock compares the sandbox with stripe-mock, which Stripe generates from the
// OpenAPI description of its own API. It only has tests.
//
// stripe-mock is authoritative for the form of requests and responses: paths, parameters, status codes, keys and JSON
// types. It has no behaviour: it stores nothing, recognises no identifier, and lacks the v2 endpoints for meters.
// There, the sandbox follows Stripe's documentation and reports of its users.
//
//	exporter ──▶ stripe-mock   every request fits the description
//	exporter ──▶ sandbox       and gets the same outcome
//	request  ──▶ both          status, keys and types agree
//
// The tests install a fixed version of stripe-mock with go install. If that fails, as on a machine without a network,
// they are skipped. WEIR_TEST_STRIPE_MOCK names an installed program instead.
package stripemock
