package exporter

// Deprecated: use Health.
type Signal = Health

// Deprecated: use NotCalled.
const Unasked = NotCalled
