// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// The web console's static files under `/ui`. They hold no data, so they need no token.
enum ConsoleResource {
    private static let root = "/ui"

    /// Published pages may share this origin. They must get no reference to the console's window:
    /// `frame-ancestors` forbids framing it, and the opener policy severs `window.open`.
    private static let pageFields: Fields = [
        .contentSecurityPolicy: """
        default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
        connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
        require-trusted-types-for 'script'; trusted-types 'none'
        """,
        FieldName("Cross-Origin-Opener-Policy"): "same-origin",
        FieldName("Referrer-Policy"): "same-origin",
        .crossOriginResourcePolicy: "same-origin",
        .xContentTypeOptions: "nosniff",
    ]

    private static let files: [String: (tag: String, response: Response)] = Dictionary(
        uniqueKeysWithValues: EmbeddedFiles.console.map { name, bytes in
            let tag = entityTag(of: bytes)
            let headers: Fields = [
                .contentType: FileMediaType.of(name) ?? "application/octet-stream",
                .cacheControl: "no-cache", .eTag: "\"\(tag)\"",
            ]
            let body = Response.Body.bytes(ByteBuffer(bytes: bytes))
            let path = name == "index.html" ? root : "\(root)/\(name)"
            return (path, (tag, Response(status: .ok, headers: headers, body: body)))
        })

    static func serves(_ request: Request) -> Bool {
        (request.method == .GET || request.method == .HEAD)
            && (request.path == "/" || request.path == root || request.path.hasPrefix(root + "/"))
    }

    static func securityFields(for request: Request) -> Fields? {
        request.path == root ? pageFields : nil
    }

    static func get(_ request: Request) throws -> Response {
        if request.path == "/" || request.path == root + "/" {
            return Response(status: .found, headers: [.location: root])
        }
        guard let (tag, response) = files[request.path] else {
            throw Problem.notFound("the console has no file \(request.path); open \(root)")
        }
        guard request.headers[.ifNoneMatch].flatMap({ TagList($0) })?.contains(tag) == true else {
            return response
        }
        return Response(status: .notModified, headers: response.headers)
    }

    /// FNV-1a, so that all servers of one version produce the same tag.
    private static func entityTag(of bytes: [UInt8]) -> String {
        let hash = bytes.reduce(0xcbf2_9ce4_8422_2325 as UInt64) {
            ($0 ^ UInt64($1)) &* 0x100_0000_01b3
        }
        return String(hash, radix: 16)
    }
}
