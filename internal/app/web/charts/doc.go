// Package charts lays out the console's charts: the relays' rollups over time, and bars of exact quantities.
package charts
