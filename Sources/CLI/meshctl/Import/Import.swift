// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCrypto
import MeshTable
import MeshTableIO

/// Reads a table into a namespace.
struct Import: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Import records from a CSV, TSV, xlsx or JSON file.",
        discussion: """
            Each row is stored as a JSON object. Its key is the values of the --key columns, \
            joined with '/'. If several rows have the same key, the last one wins. The format, \
            encoding, separator and header are detected; --dry-run shows the result. Cells are \
            stored as text unless you give --types.

            An import stops at a bad row and reports how many rows were written. Correct the row \
            and run the same command again. A log keeps the rows that it already has. In other \
            namespaces, each run sets the keys, or counters, to the file's values.

            To restore the output of 'meshctl export', use --key key. With --site '*', each \
            record returns to the site that it was exported from.

            Example:
              meshctl import menu dishes.csv --key sku
            """)

    private static let previewCount = 5

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @Argument(help: "The namespace.") var namespace: String
    @Argument(
        help: "A CSV, TSV, xlsx, NDJSON or JSON file, or - for standard input. Text may be gzipped."
    )
    var file: String
    @Option(help: "The columns that form the key, comma-separated.") var key: String
    @Option(help: "The number of rows per batch (1 to 1000).") var batch = 500
    @OptionGroup var table: TableFlags
    @OptionGroup var types: TypeFlags
    @Flag(help: "Store the column names in lower case.") var lowercaseNames = false
    @Option(
        help:
            "In a counter namespace, the column with the value. Default: 'value', or the only other one."
    )
    var value: String?
    @Flag(help: "Read the whole file and show what was detected, but write nothing.")
    var dryRun = false

    private var name: InputName { InputName(path: file) }
    private var keyColumns: [String] { key.split(separator: ",").map(String.init) }
    private var isForAllSites: Bool { place.site == "*" }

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
            let policy = try await policy(client)
            let source = try ImportSource(
                input, options: try recordOptions(policy), warnings: warnings)
            if !isForAllSites { try source.checkSingleSite() }
            if dryRun { return try preview(source) }
            try await write(source, client: client, merge: policy?.merge)
        } catch let error as TableError {
            throw Failure(
                name(error.message, line: error.line) + (dryRun ? "" : "\n0 rows were written"))
        }
    }

    /// Nil if the server does not show the namespace to these credentials.
    private func policy(_ client: NodeClient) async throws -> NamespaceView? {
        do {
            let policies = try await client.namespaces().namespaces.filter { $0.name == namespace }
            let policy = policies.first { $0.current == true } ?? policies.first
            if policy == nil {
                Console.complain(
                    "cannot read the merge kind of \(namespace): it does not exist, or these credentials do not show it; rows already imported from this file will not be written again"
                )
            }
            return policy
        } catch ClientError.unreachable where dryRun {
            Console.complain("cannot reach the server, so only the file is checked")
            return nil
        } catch let problem as Problem where dryRun && problem.code == ErrorCode.locked.rawValue {
            Console.complain("the server is locked, so only the file is checked")
            return nil
        }
    }

    private func recordOptions(_ policy: NamespaceView?) throws -> RecordOptions {
        var options = RecordOptions(key: keyColumns)
        options.types = try types.options()
        options.lowercasesNames = lowercaseNames
        options.isCounter = policy.map { $0.merge == "counter" } ?? (value != nil)
        options.counterColumn = value
        options.secondsUntil = { ExpiryDate.secondsLeft(until: $0) }
        if value != nil, !options.isCounter {
            throw Failure(
                "--value applies only to counters, and \(namespace) is not a counter namespace")
        }
        if isForAllSites, let policy, policy.audience != "site" {
            throw Failure(
                "--site '*' applies only to per-site namespaces, and \(namespace) is shared")
        }
        return options
    }

    private func site(of record: ImportRecord) throws -> String? {
        guard isForAllSites else { return place.site }
        guard let site = record.site else {
            throw TableError(
                "--site '*' needs the output of 'meshctl export' for a per-site namespace",
                line: record.line)
        }
        return site
    }

    private func write(_ source: ImportSource, client: NodeClient, merge: String?) async throws {
        // Only a log needs idempotency keys: elsewhere, writing a row twice does no harm.
        let fingerprint = merge ?? "log" == "log" ? try source.fingerprint() : nil
        // A batch holds 1,024 records, and each field is one, as is the object itself.
        let rowsMax = merge == "fields" ? source.columnCount.map { max(1, 1024 / ($0 + 1)) } : nil
        let sender = BatchSender(
            BatchWriter(client: client, namespace: namespace, name: name),
            batchSize: min(batch, rowsMax ?? batch),
            identity: fingerprint.map { hash in
                { "\(namespace) \($0 ?? "") \(keyColumns.joined(separator: "+")) \(hash)" }
            })
        var progress = ImportProgress(size: source.input.file.size)
        var keys = KeyCount()
        var badRow: Failure?
        do {
            while sender.failure == nil, let record = try source.records.next() {
                let site = try site(of: record)
                if sender.isBatchComplete(before: record, site: site) {
                    await sender.flush(nextSite: site)
                    progress.show(rows: sender.writtenCount, bytes: source.input.file.position)
                }
                sender.add(record)
                keys.add(qualifiedKey(of: record))
            }
        } catch let error as TableError { badRow = Failure(name(error.message, line: error.line)) }
        await sender.finish()
        progress.end()
        try source.finish()
        if let failure = sender.failure ?? badRow {
            throw Failure("\(failure.message)\n\(sender.account)", code: failure.code)
        }
        Console.line("\(sender.writtenCount) records")
        report(&keys, rowCount: sender.writtenCount)
    }

    private func preview(_ source: ImportSource) throws {
        var (keys, count, shown) = (KeyCount(), 0, [[String]]())
        defer {
            let lines = source.summary + [["Rows", "\(count)"]] + shown
            Console.table(["", ""], lines, noHeaders: true)
        }
        while let record = try source.records.next() {
            _ = try site(of: record)
            keys.add(qualifiedKey(of: record))
            count += 1
            guard count <= Self.previewCount else { continue }
            let value =
                switch record.value {
                case .json(let bytes), .exported(let bytes): bytes[...].string
                case .count(let value): "\(value)"
                }
            shown.append(["Record", "\(record.key[...].string)  \(value.prefix(1000))"])
        }
        try source.finish()
        report(&keys, rowCount: count)
    }

    private func qualifiedKey(of record: ImportRecord) -> [UInt8] {
        record.site.map { $0.utf8 + [0] + record.key } ?? record.key
    }

    private func report(_ keys: inout KeyCount, rowCount: Int) {
        if rowCount == 0 { Console.complain("warning: " + name("the file has no data rows")) }
        switch keys.twice() {
        case 0: break
        case let twice?:
            Console.complain(
                "rows that repeat an earlier key: \(twice) (the last row for each key wins)")
        case nil:
            Console.complain(
                "could not check for duplicate keys: \(keys.failure.map { "\($0)" } ?? "")")
        }
    }
}
