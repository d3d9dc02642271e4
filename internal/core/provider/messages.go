package provider

import "time"

// MessageHorizon is the default horizon of a lane whose consumers ignore repeats themselves. It outlasts an outage over
// a long weekend, and is well within the 40 days for which an inbox keeps its records by default.
const MessageHorizon = 7 * 24 * time.Hour
