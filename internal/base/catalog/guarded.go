package catalog

// Guarded is a query of the views in the schema weir whose tables have the triggers of weir.guard, by their names.
const Guarded = `
SELECT split_part(encode(tgargs, 'escape'), E'\\000', 1) FROM pg_trigger WHERE starts_with(tgname, 'weir_reused_') AND tgenabled <> 'D'`
