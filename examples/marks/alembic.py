def include_object(item, name, kind, reflected, compare_to):
    columns = item.columns if kind == "index" else [item] if kind == "column" else []
    return not any(column.name.startswith("weir_") for column in columns)

def upgrade():
    op.execute("SELECT weir.drop_view('source_tokens')")
    op.alter_column("requests", "tokens", type_=sa.BigInteger())
    op.execute("SELECT weir.restore_view('source_tokens')")
