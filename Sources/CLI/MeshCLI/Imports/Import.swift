// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCrypto
import MeshReplication
import MeshTable
import MeshTableIO

struct Import: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Import records from a CSV, TSV, xlsx or JSON file.",
        discussion: """
            Each row is stored as a JSON object. Its key is the values of the --key columns, \
            joined with '/'. If different rows have the same key, the last one wins, which needs \
            consent. The format, separator and header are detected; --dry-run shows the result. \
            Cells are stored as text unless you give --types.

            The whole file is checked first, and nothing is written if a row is bad. If the \
            server refuses a row, the import reports how many rows were written. Correct the cause \
            and run the same command again. A log keeps the rows that it already has. In other \
            namespaces, each run sets the keys, or counters, to the file's values. Unchanged rows \
            are skipped, so they are not sent to other servers again.

            To restore the output of 'meshctl export', use --key key. With --site '*', each \
            record returns to the site that it was exported from.

            Example:
              meshctl import menu dishes.csv --key sku
            """)

    @Option(sitesOr: "the server's own site") var site: SiteSelection
    @Argument(help: "The namespace.") var namespace: String
    @Argument(
        help: "A CSV, TSV, xlsx, NDJSON or JSON file, or - for standard input. Text may be gzipped."
    )
    var file: String
    @Option(help: "The columns that form the key, comma-separated.") var key: String
    @Option(help: "Further columns, comma-separated, that extend the key where they are not empty.")
    var optionalKey: String?
    @Option(
        help: ArgumentHelp(
            "Skip and count the rows in which this column is empty. Repeatable.",
            valueName: "column"))
    var skipEmpty: [String] = []
    @Flag(help: "Accept keys such as 2.1E+11, which look as if a spreadsheet had rounded them.")
    var allowRoundedKeys: Bool = false
    @Option(
        help:
            "The most rows per batch (1 to 1000). Except in a log, an overwrite or --rewrite halves it."
    )
    var batch = 500
    @OptionGroup var table: TableFlags
    @OptionGroup var types: TypeFlags
    @Flag(help: "Store the column names in lower case.") var lowercaseNames = false
    @Option(
        help:
            "In a counter namespace, the column with the value. Default: 'value', or the only other one."
    )
    var value: String?
    @Flag(help: "Show what was detected and have the server check every row, but write nothing.")
    var dryRun = false
    @Flag(help: "In a register namespace, write the unchanged rows too.")
    var rewrite: Bool = false
    @OptionGroup var connection: Connection

    private var name: InputName { InputName(path: file) }
    private var keyColumns: [String] { key.split(separator: ",").map(String.init) }

    func validate() throws {
        guard (1...1000).contains(batch) else { throw ValidationError("--batch must be 1 to 1000") }
        guard !keyColumns.isEmpty else { throw ValidationError("--key must name a column") }
    }

    func run() async throws {
        try Sodium.start()
        let warnings = Warnings()
        defer { name.report(warnings) }
        do {
            let input = try TableFile(file, options: try table.options())
            let client = try connection.client()
            let (policy, obstacle) = try await destination(client)
            var declarations = NamespaceDeclarations()
            if let obstacle {
                Console.report(
                    "\(obstacle), so only the file is checked, not the namespace's rules and schema, the grants or the stored keys"
                )
            } else {
                try await declarations.read(
                    namespace, at: client, includesIndex: try types.options().infers)
            }
            let source = try ImportSource(
                input, options: try recordOptions(policy, declarations), warnings: warnings)
            let limits = RecordLimits(
                mergesByField: policy?.merge == "fields", schema: declarations.schema)
            let scan: FileScan = try scan(source, limits: limits, policy: policy)
            report(skippedCount: source.records.skippedCount)
            let repeats: KeyCount.Repeats = try checkRepeats(in: scan, merge: policy?.merge)
            var losses: [String] = input.risks
            if obstacle == nil, policy?.merge != "log" {
                losses += try await scan.fieldLoss.risks(in: namespace, of: site.name, at: client)
            }
            try Consent.require(losses.map { name($0) } + risks(of: repeats), isDryRun: dryRun)
            if obstacle == nil {
                try await send(source, scan, repeats: repeats, client: client, merge: policy?.merge)
            }
            report(rowCount: scan.rowCount, repeatCount: repeats.all.count, merge: policy?.merge)
        } catch let error as TableError {
            throw Failure(
                name(error.message, line: error.line) + (dryRun ? "" : "\n0 rows were written"))
        }
    }

    /// The namespace, if these credentials show it, and why a dry run cannot use the server.
    private func destination(_ client: NodeClient) async throws -> (
        policy: NamespaceView?, obstacle: String?
    ) {
        do {
            let policy: NamespaceView? = try await client.policyView(of: namespace)
            if policy == nil {
                Console.report(
                    "cannot read the merge kind of \(namespace): it does not exist, or these credentials do not show it; rows already imported from this file will not be written again"
                )
            }
            guard dryRun, let token = try await client.caller().token else { return (policy, nil) }
            // A reserved name, such as `_operator`, grants no writes to an application's records.
            let isReadOnly: Bool = token.allow.allSatisfy {
                $0.hasPrefix("_") || AppGrant($0)?.right == .read
            }
            return (policy, isReadOnly ? "these credentials are read-only" : nil)
        } catch ClientError.unreachable where dryRun {
            return (nil, "cannot reach the server")
        } catch let problem as Problem where dryRun && problem.code == ErrorCode.locked.rawValue {
            return (nil, "the server is locked")
        }
    }

    private func recordOptions(_ policy: NamespaceView?, _ declarations: NamespaceDeclarations)
        throws -> RecordOptions
    {
        var options = RecordOptions(key: keyColumns)
        options.optionalKey = optionalKey?.split(separator: ",").map(String.init) ?? []
        options.skipsEmpty = skipEmpty
        options.allowsRoundedKeys = allowRoundedKeys
        options.types = try types.options()
        options.types.expectsNumber = { declarations.expectsNumber(in: $0) }
        options.lowercasesNames = lowercaseNames
        options.isCounter = policy.map { $0.merge == "counter" } ?? (value != nil)
        options.counterColumn = value
        options.secondsUntil = { ExpiryDate.secondsLeft(until: $0) }
        if value != nil, !options.isCounter {
            throw Failure(
                "--value applies only to counters, and \(namespace) is not a counter namespace")
        }
        if site.isAll, let policy, policy.audience != "site" {
            throw Failure(
                "--site '*' applies only to per-site namespaces, and \(namespace) is shared")
        }
        return options
    }

    private func scan(_ source: ImportSource, limits: RecordLimits, policy: NamespaceView?) throws
        -> FileScan
    {
        var scan = FileScan(limits: limits, isForAllSites: site.isAll)
        var progress = ImportProgress("read", size: source.input.file.size)
        defer {
            progress.end()
            if dryRun { preview(source, scan, isPerSite: policy?.audience == "site") }
        }
        try scan.read(source) { progress.show(rows: $0, done: source.input.file.position) }
        try source.finish()
        return scan
    }

    /// Refuses a repeated key that a log would refuse.
    private func checkRepeats(in scan: FileScan, merge: String?) throws -> KeyCount.Repeats {
        let repeats: KeyCount.Repeats
        do { repeats = try scan.keys.repeats() } catch {
            let risk: String = "could not check for duplicate keys, which may lose rows: \(error)"
            try Consent.require([name(risk)], isDryRun: dryRun)
            return KeyCount.Repeats()
        }
        if merge == "log", let change = repeats.changed.first {
            throw TableError(
                "line \(change.earlierLine) has the same key with another value, and a log takes only one",
                line: change.line)
        }
        return repeats
    }

    private func risks(of repeats: KeyCount.Repeats) -> [String] {
        guard let loss = repeats.changed.first else { return [] }
        let more: Int = repeats.changed.count - 1
        let risk: String =
            "this row replaces line \(loss.earlierLine), which has the same key and other values"
            + (more > 0 ? " (and \(more) more like it)" : "")
            + "; add a column to --key, or leave out such rows with --skip-empty"
        return [name(risk, line: loss.line)]
    }

    private func writer(for source: ImportSource, client: NodeClient, merge: String?) throws
        -> BatchWriter
    {
        // Only a log needs idempotency keys: elsewhere, writing a row twice does no harm.
        let hash = merge ?? "log" == "log" ? try source.fingerprint() : nil
        return BatchWriter(
            client: client, namespace: namespace, name: name, isDryRun: dryRun,
            skipsUnchanged: !rewrite,
            fingerprint: hash.map { "\(keyColumns.joined(separator: "+")) \($0)" })
    }

    private func sender(for source: ImportSource, writer: BatchWriter, merge: String?)
        -> BatchWriter.Sender
    {
        // A batch holds 1,024 records. With `fields`, a row takes one per column plus one more.
        let rowsMax = merge == "fields" ? source.columnCount.map { max(1, 1024 / ($0 + 1)) } : nil
        return BatchWriter.Sender(
            rowsMax: min(batch, rowsMax ?? batch), inFlightMax: 3, stopsAtRefusal: true
        ) { await writer.write($0) }
    }

    /// Sends the scanned rows to the server, even in a dry run.
    private func send(
        _ source: ImportSource, _ scan: FileScan, repeats: KeyCount.Repeats, client: NodeClient,
        merge: String?
    ) async throws {
        let writer: BatchWriter = try writer(for: source, client: client, merge: merge)
        var sender: BatchWriter.Sender = sender(for: source, writer: writer, merge: merge)
        var tally = ImportTally()
        var batchSite: String?
        let records: any RecordReader = try scan.cache ?? source.reopened()
        var progress = ImportProgress(dryRun ? "checked" : "written", size: scan.rowCount)
        var badRow: Failure?
        do {
            for row in 0..<scan.rowCount where !sender.isStopped {
                // Exported records may have expired since the scan.
                guard let record = try records.next() else { break }
                let site: String? = site.isAll ? record.site : self.site.name
                if row == repeats.all.first?.row {
                    let notice: String = "key \(record.key[...].quoted) is the first to be repeated"
                    Console.warn(name(notice, line: record.line))
                }
                if dryRun, row == repeats.all.first?.row || row == repeats.changed.first?.row,
                    let refusal = await writer.refusal(
                        ofRepeated: record, at: site, isChanged: row == repeats.changed.first?.row)
                {
                    throw refusal
                }
                if site != batchSite { await sender.flush() }
                batchSite = site
                await sender.add(
                    ImportRow(number: row, site: site, record: record), keyHash: record.keyHash,
                    byteCount: record.byteCount)
                for response in sender.takeResponses() {
                    tally.add(response, from: writer)
                    progress.show(rows: tally.writtenCount, done: tally.writtenCount)
                }
                // Tills wait for the running batch, and an overwrite costs twice as much as an
                // insert. Idempotency keys need the same batches in every run.
                let overwrites: Bool = rewrite || tally.counts.changed > 0
                if overwrites, writer.fingerprint == nil { sender.halveBatches() }
            }
        } catch { badRow = Failure(of: name.locating(error)) ?? Failure("\(error)") }
        await sender.finish()
        for response in sender.takeResponses() { tally.add(response, from: writer) }
        progress.end()
        if let failure = tally.failure ?? badRow {
            throw Failure(
                failure.message + (dryRun ? "" : "\n\(tally.summary)"), code: failure.code)
        }
        if !dryRun { report(tally.counts, of: tally.writtenCount) }
    }

    private func report(_ counts: WriteCounts, of rowCount: Int) {
        Console.line("\(rowCount) records")
        // A batch that is written without skipping unchanged rows reports no counts.
        guard Console.isTerminal, rowCount > 0, counts.total == rowCount else { return }
        Console.line("\(counts.new) new, \(counts.changed) changed, \(counts.unchanged) unchanged")
    }

    private func preview(_ source: ImportSource, _ scan: FileScan, isPerSite: Bool) {
        let samples: [[String]] = scan.samples.map { record in
            let value: String =
                switch record.value {
                case .json(let bytes), .exported(let bytes): bytes[...].string
                case .count(let value): "\(value)"
                }
            return ["Record", "\(record.key[...].string)  \(value.prefix(1000))"]
        }
        var facts: [[String]] = source.summary
        if isPerSite { facts.append(["Site", site.text ?? "the server's own (see --site)"]) }
        facts.append(["Rows", "\(scan.rowCount)"])
        Console.table(["", ""], facts + samples, noHeaders: true)
    }

    private func report(skippedCount: Int) {
        guard skippedCount > 0 else { return }
        let columns: String = skipEmpty.map { "'\($0)'" }.joined(separator: " or ")
        Console.report("rows skipped for an empty \(columns): \(skippedCount)")
    }

    private func report(rowCount: Int, repeatCount: Int, merge: String?) {
        if rowCount == 0 { Console.warn(name("the file has no data rows")) }
        guard repeatCount > 0 else { return }
        let rule: String =
            merge == "log"
            ? "a log takes only one value for each key" : "the last row for each key wins"
        Console.report("rows that repeat an earlier key: \(repeatCount) (\(rule))")
    }
}
