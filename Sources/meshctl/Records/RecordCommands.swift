// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshClient
import MeshIdentity

/// Which namespace's part of which site is meant.
struct Place: ParsableArguments {
    @Option(help: "The site whose part is meant, where it is not the node's own.") var site: String?
}

/// A secret on its way into a file.
enum SecretFile {
    /// Refuses a place where nothing can be written, before there is a secret that would be lost.
    static func check(_ path: String) throws {
        let folder = URL(fileURLWithPath: path).deletingLastPathComponent().path
        guard FileManager.default.isWritableFile(atPath: folder) else {
            throw Failure("\(path) cannot be written: \(folder) is not there, or not yours")
        }
        var isFolder: ObjCBool = false
        if FileManager.default.fileExists(atPath: path, isDirectory: &isFolder), isFolder.boolValue
        {
            throw Failure("\(path) is a folder")
        }
    }

    static func write(_ text: String, to path: String) throws {
        do { try DataDirectory.write(Array((text + "\n").utf8), to: path, mode: 0o600) } catch {
            throw Failure("\(error)")
        }
    }
}

/// Reads a key.
struct Get: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Prints a key's value as it was written.",
        discussion: "Exits with 4 where there is none. Tells on standard error of siblings.")

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @Flag(help: "Shows all live versions as JSON.") var siblings = false

    func run() async throws {
        let client = try connection.client()
        if siblings {
            let view = try await client.siblings(namespace, key, site: place.site)
            for record in view.records { try Console.json(record) }
            return
        }
        let value = try await client.value(namespace, key, site: place.site)
        Console.write(value.body)
        if Console.isTerminal, value.body.last != 10 { Console.line() }
        if value.siblings > 0 {
            Console.complain("\(value.siblings) other versions live (see --siblings)")
        }
    }
}

/// Lists keys.
struct List: AsyncParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Lists keys with their values.")

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @OptionGroup var output: Output
    @Argument(help: "The namespace.") var namespace: String
    @Option(help: "Only keys that begin so.") var prefix = ""
    @Option(help: "At most so many.") var limit: Int?

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            var left = limit ?? .max
            var after: String?
            var rows: [RecordView] = []
            repeat {
                let page = try await client.list(
                    namespace, prefix: prefix, after: after, limit: min(500, left), site: place.site
                )
                rows += page.records
                left -= page.records.count
                after = page.next
            } while after != nil && left > 0
            try show(rows)
            if rows.isEmpty, prefix.isEmpty { await place.hint(of: namespace, client) }
            return rows.isEmpty ? ExitCode(4) : .success
        }
    }

    private func show(_ rows: [RecordView]) throws {
        switch output.output {
        case .json: try Console.json(RecordsView(records: rows, next: nil))
        case .ndjson: for row in rows { try Console.json(row) }
        case .name: for row in rows { Console.line(row.key) }
        case .table, .wide:
            let width = output.output == .wide ? 1000 : 60
            let lines = rows.map { row in
                [
                    row.key, row.twin == true ? "\(row.siblings) twin" : "\(row.siblings)",
                    row.contentType,
                    (row.text ?? "(\(row.body.count) bytes)").replacingOccurrences(
                        of: "\n", with: " "
                    )
                    .prefix(width).description,
                ]
            }
            Console.table(
                ["KEY", "SIBLINGS", "TYPE", "VALUE"], lines, noHeaders: output.noHeaders)
        }
    }
}

/// Follows changes.
struct Watch: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Prints changes as they come, one line of JSON each.",
        discussion: """
            Between changes a line tells of a checkpoint: give it as --since to go on from there, at this server or \
            another of its site. 'now' skips what is there.
            """)

    @OptionGroup var connection: Connection
    @Argument(help: "Only this namespace.") var namespace: String?
    @Option(help: "A cursor, or now.") var since = "now"

    func run() async throws {
        let client = try connection.client()
        for try await line in try await client.changes(since: since, namespace: namespace) {
            switch line {
            case .change(let record): try Console.json(record)
            case .checkpoint(let cursor): try Console.json(["checkpoint": cursor])
            }
        }
    }
}

/// Prints a namespace.
struct Export: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Prints all records of a namespace, one line of JSON each.",
        discussion: """
            With --signed prints the commits with their signatures and certificates instead, which
            tools/verify-export.py checks without anything of this program.
            Values come in the order of their keys. To go on after a break, give --after and the last key that was printed.
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var place: Place
    @Argument(help: "The namespace.") var namespace: String
    @Flag(help: "Signed commits instead of values.") var signed = false
    @Option(help: "Begin behind this key.") var after: String?

    func validate() throws {
        if signed, after != nil {
            throw ValidationError("commits have no order of keys: --after goes without --signed")
        }
    }

    func run() async throws {
        let client = try connection.client()
        if signed {
            for try await line in try await client.signedExport(namespace) {
                Console.write(line + [10])
            }
            return
        }
        var progress = ExportProgress()
        var next = after
        var isEmpty = true
        repeat {
            let page = try await client.list(namespace, after: next, site: place.site)
            for record in page.records { try Console.json(record) }
            progress.show(more: page.records.count)
            isEmpty = isEmpty && page.records.isEmpty
            next = page.next
        } while next != nil
        progress.end()
        if isEmpty, after == nil { await place.hint(of: namespace, client) }
    }
}

extension Place {
    /// Says where there are records, to whoever finds none at the server's own site.
    func hint(of namespace: String, _ client: NodeClient) async {
        guard site == nil, let own = try? await client.status().site,
            let view = try? await client.digest()
        else { return }
        let start = "\(namespace)@site/"
        let sites = view.digests.filter { $0.records > 0 && $0.scope.hasPrefix(start) }
            .map { String($0.scope.dropFirst(start.count)) }.filter { $0 != own }
        guard !sites.isEmpty else { return }
        let names = sites.prefix(5).joined(separator: ", ") + (sites.count > 5 ? ", …" : "")
        Console.complain(
            "nothing of this server's own site; there are records of \(names) (--site)")
    }
}
