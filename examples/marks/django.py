class Migration(migrations.Migration):
    operations = [
        migrations.RunSQL("SELECT weir.drop_view('source_tokens')", "SELECT weir.restore_view('source_tokens')"),
        migrations.AlterField("request", "tokens", models.BigIntegerField()),
        migrations.RunSQL("SELECT weir.restore_view('source_tokens')", "SELECT weir.drop_view('source_tokens')"),
    ]
