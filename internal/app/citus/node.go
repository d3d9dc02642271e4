package citus

import (
	"context"
	"regexp"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Node is what a database with the extension citus knows of its cluster. A worker is written as host:port/database.
type Node struct {
	Worker  string   // "" for a coordinator
	Workers []string // all of the cluster

	Distributed       bool     // the cluster has tables of the application
	CoordinatorShards bool     // some tenants are on the coordinator
	Managed           []string // weir's tables that are in the metadata of Citus

	Outdated    []string // functions of weir_citus that are missing, or differ from those of this program
	Undelegated []string // functions that Citus doesn't send to the tenant's worker within a transaction
	Apart       bool     // no table of the application is colocated with the functions
}

const nodeSQL = `
WITH workers AS (
    SELECT groupid, format('%s:%s/%s', nodename, nodeport, current_database()) AS name
      FROM pg_dist_node
     WHERE groupid <> 0 AND noderole = 'primary'
), tables AS (
    SELECT logicalrelid AS id, colocationid, relnamespace::regnamespace::text AS schema
      FROM pg_dist_partition
      JOIN pg_class ON oid = logicalrelid
), events AS (
    SELECT * FROM tables WHERE id::text = 'weir_citus.events'
), functions AS (
    SELECT f.name, f.body = p.prosrc AS current,
           o.force_delegation AND o.distribution_argument_index = 0 AND o.colocationid = (SELECT colocationid FROM events) AS delegated
      FROM unnest($1::text[], $2::text[]) f (name, body)
      LEFT JOIN pg_proc p ON p.pronamespace = to_regnamespace('weir_citus') AND p.proname = f.name
      LEFT JOIN pg_dist_object o ON o.classid = 'pg_proc'::regclass AND o.objid = p.oid
)
SELECT coalesce((SELECT name FROM workers JOIN pg_dist_local_group USING (groupid)), ''),
       ARRAY(SELECT name FROM workers ORDER BY groupid),
       EXISTS (SELECT FROM tables WHERE schema <> 'weir'),
       EXISTS (SELECT FROM events JOIN pg_dist_shard ON logicalrelid = id JOIN pg_dist_placement USING (shardid) WHERE groupid = 0),
       ARRAY(SELECT id::text FROM tables WHERE schema = 'weir' ORDER BY 1),
       ARRAY(SELECT name FROM functions WHERE current IS NOT TRUE),
       ARRAY(SELECT name FROM functions WHERE delegated IS NOT TRUE AND name ~ '_here$'),
       NOT EXISTS (SELECT FROM tables t JOIN events USING (colocationid) WHERE t.schema <> 'weir_citus')`

// function finds the name and the body of each function in schema.sql.
var function = regexp.MustCompile(`(?s)FUNCTION weir_citus\.(\w+)\(.*?\$\$(.*?)\$\$`)

// Look returns nil for a database without Citus.
func Look(ctx context.Context, db fetch.DB) (*Node, error) {
	const step = "read the metadata of Citus"
	citus, err := fetch.Value[bool](ctx, db, step, `SELECT EXISTS (SELECT FROM pg_extension WHERE extname = 'citus')`)
	if !citus {
		return nil, err
	}
	var names, bodies []string
	for _, f := range function.FindAllStringSubmatch(schema, -1) {
		names, bodies = append(names, f[1]), append(bodies, f[2])
	}
	nodes, err := fetch.Structs[Node](ctx, db, step, nodeSQL, names, bodies)
	if err != nil {
		return nil, err
	}
	return &nodes[0], nil
}
