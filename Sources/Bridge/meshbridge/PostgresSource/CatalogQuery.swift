// SPDX-License-Identifier: Apache-2.0

/// Queries of PostgreSQL's catalog, each of which returns one JSON object.
enum CatalogQuery {
    /// Takes the slot's name, and returns a `ReplicationSlot` if there is one.
    static let slot = """
        SELECT json_build_object(
          'confirmed', CASE WHEN wal_status <> 'lost' AND database = current_database()
            THEN confirmed_flush_lsn - '0/0' END,
          'end', pg_current_wal_lsn() - '0/0',
          'retainedBytes', greatest(pg_current_wal_lsn() - restart_lsn, 0))
        FROM pg_replication_slots WHERE slot_name = $1::text
        """

    /// Takes the names of the schema, table and publication, and returns a `SourceCatalog`.
    /// `root` is the table, and `family` adds its partitions. `attached` and `altered` hold
    /// transaction IDs, which change when a partition is reattached or the publication is altered.
    static let source = """
        WITH RECURSIVE root AS (
          SELECT c.* FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
          WHERE nspname = $1::text AND relname = $2::text AND relkind IN ('r', 'p')
        ), family AS (
          SELECT oid, relkind, '' AS attached, true AS native FROM root
          UNION ALL
          SELECT c.oid, c.relkind, f.attached || ' ' || i.xmin, f.native AND \(isNative)
          FROM family f
          JOIN pg_inherits i ON inhparent = f.oid AND f.relkind = 'p'
          JOIN pg_class c ON c.oid = inhrelid
        ), publication AS (
          SELECT *, xmin::text AS altered FROM pg_publication WHERE pubname = $3::text
        ), membership AS (
          SELECT r.oid FROM pg_publication_rel r, publication p
          WHERE prpubid = p.oid AND prrelid IN (SELECT oid FROM family)
        ), published AS (
          SELECT c.oid, to_jsonb(t) AS entry FROM pg_publication_tables t
          JOIN pg_namespace n ON nspname = schemaname
          JOIN pg_class c ON relname = tablename AND relnamespace = n.oid
          WHERE pubname = $3::text AND c.oid IN (SELECT oid FROM family)
        ), attributes AS (
          SELECT attrelid, attnum, attname, atttypid, attgenerated, xmin::text AS altered
          FROM pg_attribute
          WHERE attrelid IN (SELECT oid FROM family) AND attnum > 0 AND NOT attisdropped
        ), keys AS (
          SELECT indrelid, indisprimary, indisreplident, indpred IS NOT NULL AS partial, ARRAY(
            SELECT attname FROM pg_attribute
            WHERE attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1])) AS names
          FROM pg_index WHERE indrelid IN (SELECT oid FROM family)
            AND indisunique AND indimmediate AND indisvalid AND indexprs IS NULL
        )
        SELECT json_build_object(
          'quotedUser', quote_ident(current_user), 'quotedSchema', quote_ident($1::text),
          'quotedDatabase', quote_ident(current_database()),
          'quotedPublication', quote_ident($3::text),
          'walLevel', current_setting('wal_level'), 'isReplica', pg_is_in_recovery(),
          'synchronousStandbys', current_setting('synchronous_standby_names'),
          'hasSubscribers', EXISTS (
            SELECT FROM pg_replication_slots WHERE plugin = 'pgoutput'
              AND database = current_database() AND NOT starts_with(slot_name, 'meshbridge_')),
          'identities', (
            SELECT coalesce(json_object_agg(
              format('%s.%I', c.relnamespace::regnamespace, c.relname),
              \(ConsumerQuery.replicaIdentity)), '{}')
            FROM family JOIN pg_class c USING (oid)),
          'mayReplicate', EXISTS (
            SELECT FROM pg_roles WHERE rolname = current_user AND (rolreplication OR rolsuper)
              OR rolname = 'rds_replication' AND pg_has_role(oid, 'USAGE')),
          'mayCreate', has_database_privilege(current_database(), 'CREATE'),
          'mayUseTemporaryTables', has_database_privilege(current_database(), 'TEMPORARY'),
          'ownsPublication', (SELECT pg_has_role(pubowner, 'USAGE') FROM publication),
          'table', (\(table)))
        """

    /// Tests whether `c` stems from `PARTITION OF`. `ATTACH PARTITION` updates the catalog row of
    /// every user column, so that none has the same command id as a system column's any more.
    private static let isNative: String = """
        EXISTS (
          SELECT FROM pg_attribute own JOIN pg_attribute builtin USING (attrelid)
          WHERE attrelid = c.oid AND own.attinhcount > 0 AND builtin.attname = 'ctid'
            AND own.xmin = builtin.xmin AND own.cmin = builtin.cmin)
        """

    private static let table = """
        SELECT json_build_object(
          'quotedName', format('%I.%I', $1::text, relname), 'isPartitioned', relkind = 'p',
          'isOwned', pg_has_role(relowner, 'USAGE'), 'hidesRows', row_security_active(oid),
          'isSchemaUsable', has_schema_privilege(relnamespace, 'USAGE'),
          'isReadable', has_table_privilege(oid, 'SELECT'),
          'estimatedRows', greatest(reltuples, 0)::bigint,
          'isInPublication', EXISTS (TABLE published) OR EXISTS (TABLE membership),
          'version', concat_ws(
            ' ', oid, (SELECT altered FROM publication), ARRAY(TABLE membership ORDER BY 1)),
          'staysLogged', relkind = 'r' AND EXISTS (TABLE membership),
          'children', ARRAY(
            SELECT format('%s.%I', c.relnamespace::regnamespace, c.relname)
            FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
            WHERE inhparent = root.oid AND root.relkind = 'r' AND NOT EXISTS (
              SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid
              WHERE prrelid = c.oid AND starts_with(pubname, 'meshbridge_') AND pubname <> $3::text)
            ORDER BY 1),
          'barredFromIdentity', ARRAY(
            SELECT DISTINCT attname FROM attributes
            WHERE attgenerated <> '' AND current_setting('server_version_num')::int >= 180000),
          'uniqueIndexes', ARRAY(
            SELECT json_build_object(
              'columns', names, 'isPrimary', indisprimary, 'isPartial', partial)
            FROM keys WHERE indrelid = root.oid),
          'columns', ARRAY(\(columns)), 'partitions', ARRAY(\(partitions)))
        FROM root
        """

    private static let columns = """
        SELECT json_build_object(
          'name', attname, 'quotedName', quote_ident(attname), 'altered', altered,
          'output', coalesce(element.typoutput, t.typoutput)::text, 'delimiter', element.typdelim,
          'version', concat_ws(' ', attnum, atttypid, ARRAY(
            SELECT enumlabel FROM pg_enum
            WHERE enumtypid IN (t.oid, base.oid, element.oid) ORDER BY oid)))
        FROM attributes JOIN pg_type t ON t.oid = atttypid
        LEFT JOIN pg_type base ON base.oid = t.typbasetype
        LEFT JOIN pg_type element
          ON element.oid = coalesce(base.typelem, t.typelem) AND t.typoutput = 'array_out'::regproc
        WHERE attrelid = root.oid AND attgenerated = '' ORDER BY attnum
        """

    /// Row filters and column lists are read through JSON, because they are new in PostgreSQL 15.
    /// A partition with a replaced file may have been filled while it was unlogged. An empty one
    /// with a free space map has had rows, and the stream may lack their deletion.
    private static let partitions = """
        SELECT json_build_object(
          'id', c.oid::bigint, 'quotedName', format('%s.%I', c.relnamespace::regnamespace, c.relname),
          'version', concat_ws(' ', c.oid, c.relfilenode, attached),
          'joinedEmpty', CASE WHEN c.relfilenode <> c.oid THEN false WHEN native THEN true
            WHEN c.relpages > 0 THEN false
            ELSE (pg_relation_size(c.oid) + pg_relation_size(c.oid, 'fsm') = 0) IS TRUE END,
          'isLogged', c.relpersistence = 'p' AND c.relkind = 'r',
          'identity', CASE c.relreplident WHEN 'f' THEN every.names ELSE ARRAY(
            SELECT unnest(keys.names) FROM keys WHERE indrelid = c.oid
              AND CASE c.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END)
            END,
          'published', coalesce((
            SELECT coalesce(nullif(entry -> 'attnames', 'null'), to_jsonb(every.names))
            FROM published, publication WHERE published.oid = c.oid AND entry ->> 'rowfilter' IS NULL
              AND pubinsert AND pubupdate AND pubdelete AND pubtruncate LIMIT 1), '[]'))
        FROM family JOIN pg_class c USING (oid)
        JOIN (SELECT attrelid, array_agg(attname) AS names FROM attributes GROUP BY 1) every
          ON attrelid = c.oid
        WHERE c.relkind <> 'p' ORDER BY c.oid
        """
}
