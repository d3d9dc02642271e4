// Package divide gives each side of an edge its usage, if weir learns of that edge after it has counted across it.
package divide
