-- Records raw usage from a table that each tenant has in a schema of its own. See docs/billing/following.md.

-- Create this function once, as a role that may insert into weir.usage. The schema's name is the tenant.
CREATE FUNCTION public.record_request() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    added numeric := coalesce(NEW.tokens, 0) - coalesce(OLD.tokens, 0);
BEGIN
    IF added <> 0 THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, key)
        VALUES (TG_TABLE_SCHEMA, 'tokens', added, NEW.created_at, TG_TABLE_SCHEMA || '.requests:' || NEW.id);
    END IF;
    RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION public.record_request() FROM PUBLIC;

-- Add this to the migration that each tenant's schema gets, and run that as the same role.
CREATE TRIGGER record_usage AFTER INSERT OR UPDATE OF tokens ON requests
FOR EACH ROW EXECUTE FUNCTION public.record_request();
