// SPDX-License-Identifier: Apache-2.0

/// Queries about everything that reads a server's WAL. Columns that PostgreSQL 13 lacks are read
/// through JSON.
enum ConsumerQuery {
    /// Returns a `ServerCatalog`, also on a replica.
    static let server: String = """
        SELECT json_build_object(
          'id', current_setting('port') || ' ' || extract(epoch FROM pg_postmaster_start_time()),
          'database', current_database(), 'user', session_user, 'isReplica', pg_is_in_recovery(),
          'slotsMax', current_setting('max_replication_slots')::int,
          'sendersMax', current_setting('max_wal_senders')::int,
          'sendersWithoutSlot', (
            SELECT count(*) FROM pg_stat_replication
            WHERE application_name NOT IN ('pg_basebackup', 'meshbridge') AND NOT EXISTS (
              SELECT FROM pg_replication_slots WHERE active_pid = pid AND NOT temporary)),
          'slots', ARRAY(
            SELECT json_build_object(
              'name', slot_name,
              'isActive', active OR CASE WHEN pg_is_in_recovery()
                THEN to_jsonb(s) @> '{"synced": true}'
                ELSE hashtextextended(slot_name::text, 0) IN (
                  SELECT (classid::bigint << 32) | objid::bigint FROM pg_locks
                  WHERE locktype = 'advisory') END,
              'retainedBytes', greatest(0, CASE WHEN pg_is_in_recovery()
                THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn))
            FROM pg_replication_slots s WHERE NOT temporary ORDER BY restart_lsn, slot_name))
        """

    /// Takes a publication's name, and returns its `PublishedTable`s. Before PostgreSQL 18, the
    /// view can list generated columns although they are never sent.
    static let publishedTables: String = """
        SELECT to_json(ARRAY(
          SELECT json_build_object(
            'id', c.oid::bigint, 'quotedName', format('%I.%I', schemaname, tablename),
            'columns', ARRAY(
              SELECT attname FROM pg_attribute
              WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
                AND coalesce(to_jsonb(t) -> 'attnames' ? attname, true)
                AND (attgenerated = '' OR current_setting('server_version_num')::int >= 180000)),
            'hiddenPartitions', ARRAY(
              SELECT relid::oid::bigint FROM pg_partition_tree(c.oid) WHERE relid <> c.oid))
          FROM pg_publication_tables t JOIN pg_namespace n ON nspname = schemaname
          JOIN pg_class c ON relname = tablename AND relnamespace = n.oid
          WHERE pubname = $1::text))
        """

    /// Yields the `ReplicaIdentity` of the partition `c`, within `CatalogQuery.source`.
    static let replicaIdentity: String = """
        json_build_object(
          'isFull', c.relreplident = 'f',
          'indexes', ARRAY(
            SELECT json_build_object(
              'quotedName', quote_ident(i.relname), 'columns', array_agg(attname))
            FROM pg_index JOIN pg_class i ON i.oid = indexrelid
            JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1])
            WHERE indrelid = c.oid AND indisunique AND indimmediate AND indisvalid
              AND indexprs IS NULL AND indpred IS NULL
            GROUP BY i.relname HAVING bool_and(attnotnull) ORDER BY count(*), i.relname),
          'publications', ARRAY(
            SELECT json_build_object(
              'quotedName', quote_ident(pubname),
              'listed', ARRAY(
                SELECT attname FROM pg_attribute
                WHERE attrelid = prrelid AND entry -> 'prattrs' @> to_jsonb(attnum)),
              'filtered', ARRAY(
                SELECT attname FROM pg_attribute
                WHERE attrelid = prrelid AND entry ->> 'prqual' LIKE '%:varattno ' || attnum || ' %'))
            FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid, to_jsonb(r) entry
            WHERE (pubupdate OR pubdelete)
              AND prrelid = ANY (c.oid || ARRAY(SELECT pg_partition_ancestors(c.oid)::oid))
            ORDER BY pubname))
        """
}
