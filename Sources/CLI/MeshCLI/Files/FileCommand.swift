// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshBasics
import MeshClient
import MeshReplication

struct FileCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "file", abstract: "Store and read files of up to 64 MiB.",
        discussion: """
            A file is listed, deleted and erased like any other key.

            Example:
              meshctl file put receipts 1042 receipt.pdf
            """, subcommands: [Upload.self, Download.self])

    struct Upload: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "put", abstract: "Store a file under a key and print its ETag.",
            discussion: """
                \(WriteTarget.discussion)

                Example:
                  meshctl file put receipts 1042 receipt.pdf
                """)

        @OptionGroup var target: WriteTarget
        @Argument(help: "The file to read, or - for standard input.") var path: String
        @Option(help: "The media type. Default: by the file's extension.") var type: String?
        @Option(help: "Write only if the key's current ETag is this one.") var ifMatch: String?
        @Flag(help: "Write only if the key has no value.") var ifAbsent = false
        @Option(help: .duration("Delete the file after this time, such as 12h.")) var ttl: String?
        @OptionGroup var connection: Connection

        func run() async throws {
            var options: NodeClient.WriteOptions = target.options
            (options.ifMatch, options.ifAbsent) = (ifMatch, ifAbsent)
            options.ttl = ttl
            let written: WriteView = try await send(options)
            Console.line(written.etags.first ?? "")
            try WriteTarget.check(written)
        }

        /// Uploads the file. A pipe is read into memory first, because the request may be retried.
        private func send(_ options: NodeClient.WriteOptions) async throws -> WriteView {
            let mediaType: String = type ?? FileMediaType.of(path) ?? "application/octet-stream"
            let input: SystemFile = path == "-" ? .standardInput : try SystemFile(path)
            if path != "-", DraftFile.isRegularOrAbsent(path) {
                try Consent.require(Secret.risks(ofSending: [path], to: target.namespace))
                return try await connection.client().files.put(
                    target.namespace, target.key, from: path, contentType: mediaType,
                    options: options)
            }
            let bytes: [UInt8] = try input.read(upTo: FileHead.sizeMax + 1)
            guard bytes.count <= FileHead.sizeMax else {
                throw Failure("\(input.name) is larger than 64 MiB, the limit for a file")
            }
            try Consent.require(Input.risks(ofPiped: bytes, for: target.key))
            return try await connection.client().files.put(
                target.namespace, target.key, body: bytes, contentType: mediaType, options: options)
        }
    }

    struct Download: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "get", abstract: "Read a file.",
            discussion: """
                The output file is replaced only once the download is complete.

                Example:
                  meshctl file get receipts 1042 receipt.pdf
                """)

        @OptionGroup var place: SiteOption
        @Argument(help: "The namespace.") var namespace: String
        @Argument(help: "The key.") var key: String
        @Argument(help: "The file to write, or - for standard output.") var path: String = "-"
        @Option(help: "Read the concurrent version whose head has this upload ID.")
        var upload: String?
        @OptionGroup var connection: Connection

        func run() async throws {
            if path == "-" { return try await download { Console.write($0) } }
            try await DraftFile.save(to: path, download)
        }

        private func download(_ receive: ([UInt8]) throws -> Void) async throws {
            try await connection.client().files.get(
                namespace, key, site: place.site, upload: upload, receive: receive)
        }
    }
}
