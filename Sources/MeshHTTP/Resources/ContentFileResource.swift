// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Glibc
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Serves `/content/CHANNEL/PATH` from disk, by `sendfile`: a file's bytes go from the page cache
/// to the socket without passing through this process.
struct ContentFileResource {
    let content: ContentService

    /// Looks the file up in what is served, and answers conditions and ranges (RFC 9110, §13, §14).
    func get(_ request: Request) throws -> Response {
        let path = request.path
        guard let decoded = path.removingPercentEncoding, !decoded.utf8.contains(0) else {
            throw Problem(.badPath, "the path has a malformed percent escape")
        }
        let parts = decoded.dropFirst("/content/".count)
            .split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard let release = content.served[String(parts.first ?? "")] else {
            throw Problem.notFound(
                "this server serves no release of '\(parts.first ?? "")'; see 'meshctl content status'"
            )
        }
        let name = parts.count == 2 ? String(parts[1]) : ""
        let isFolder = name.isEmpty || name.hasSuffix("/")
        // Links relative to a folder's page want the slash.
        if parts.count < 2 || (!isFolder && release.file(name + "/index.html") != nil) {
            let query = request.query.isEmpty ? "" : "?\(request.query)"
            return Response(status: .permanentRedirect, headers: [.location: "\(path)/\(query)"])
        }
        let exact = release.file(isFolder ? name + "index.html" : name)
        guard let found = exact ?? Self.fallback(for: name, in: release) else {
            throw Problem.notFound("release \(release.number) has no file '\(name)'")
        }
        guard !found.isDamaged else {
            throw Problem(
                .damaged,
                "the file is corrupt on this server and is being downloaded again; retry, or use another server"
            )
        }
        // Kept for good is the file that was named, not what was published as its shorter form.
        let isNamed = !request.query.isEmpty && request.parameter("hash") == found.etag
        let chosen =
            isNamed
            ? (file: found, coding: nil, mayDiffer: false)
            : Self.variant(of: found, in: release, for: request)
        var fields: Fields = [
            .eTag: "\"\(chosen.file.etag)\"", .release: "\(release.number)", .acceptRanges: "bytes",
            .cacheControl: isNamed
                ? "private, max-age=31536000, immutable" : "no-cache",
        ]
        if chosen.mayDiffer { fields[.vary] = "Accept-Encoding" }
        if let coding = chosen.coding { fields[.contentEncoding] = coding }
        if try request.isNotModified(chosen.file.etag) {
            return Response(status: .notModified, headers: fields)
        }
        fields[.contentType] = MediaType.of(found.path) ?? "application/octet-stream"
        return try Self.open(chosen.file, request, fields: fields)
    }

    /// The page for a route of a single-page app. A missing script or image stays a 404.
    private static func fallback(for path: String, in release: ServedRelease) -> ServedRelease.File?
    {
        MediaType.of(path) == nil ? release.file(FallbackPage.path) : nil
    }

    /// Endings of files that hold another one in a shorter form, with the names of their codings.
    private static let codings = [("br", ".br"), ("zstd", ".zst"), ("gzip", ".gz")]

    /// The file, or one beside it that was published as its shorter form, where the client takes
    /// that.
    private static func variant(
        of file: ServedRelease.File, in release: ServedRelease, for request: Request
    ) -> (file: ServedRelease.File, coding: String?, mayDiffer: Bool) {
        let others = codings.compactMap { coding, ending in
            release.file(file.path + ending).map { (coding, $0) }
        }
        let field = request.headers[.acceptEncoding]
        let taken = others.first { !$1.isDamaged && Accept.names($0, in: field) }
        return (taken?.1 ?? file, taken?.0, !others.isEmpty)
    }

    private static func open(
        _ found: ServedRelease.File, _ request: Request, fields: Fields
    ) throws -> Response {
        var response = Response(status: .ok, headers: fields)
        var range = 0..<found.byteCount
        // A range of another version of the file would be of use to nobody (If-Range).
        let isSame = request.headers[.ifRange].map { $0 == "\"\(found.etag)\"" } ?? true
        if let text = request.headers[.range], isSame, request.method == .GET {
            switch Self.range(text, of: found.byteCount) {
            case .whole: break
            case .part(let part):
                range = part
                response.status = .partialContent
                response.headers[.contentRange] =
                    "bytes \(part.lowerBound)-\(part.upperBound - 1)/\(found.byteCount)"
            case .outside:
                response.status = .rangeNotSatisfiable
                response.headers[.contentRange] = "bytes */\(found.byteCount)"
                return response
            }
        }
        response.headers[.contentLength] = "\(range.count)"
        if request.method == .HEAD || range.isEmpty { return response }
        let descriptor = Glibc.open(found.place, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw Problem(
                .storage, "could not open '\(found.path)': \(String(cString: strerror(errno)))")
        }
        // A file that somebody cut short would be sent for ever.
        guard lseek(descriptor, 0, SEEK_END) == off_t(found.byteCount) else {
            Glibc.close(descriptor)
            throw Problem(
                .damaged,
                "the file has the wrong size on this server; run 'meshctl content verify' to repair it"
            )
        }
        let handle = NIOFileHandle(_deprecatedTakingOwnershipOfDescriptor: descriptor)
        response.body = .file(handle, range)
        return response
    }

    enum Wanted: Equatable {
        case whole
        case part(Range<Int>)
        case outside
    }

    /// Reads a `Range` field. Several ranges, and what is not understood, get the whole file, as
    /// RFC 9110, §14.2 allows.
    static func range(_ text: String, of size: Int) -> Wanted {
        guard text.hasPrefix("bytes="), !text.contains(",") else { return .whole }
        let ends = text.dropFirst(6).split(separator: "-", omittingEmptySubsequences: false)
            .map { $0.trimmingCharacters(in: .whitespaces) }
        guard ends.count == 2 else { return .whole }
        let digits = (ends[0] + ends[1]).utf8
        guard digits.allSatisfy({ (48...57).contains($0) }), !digits.isEmpty else { return .whole }
        if ends[0].isEmpty {
            let count = Int(ends[1]) ?? size
            return count == 0 || size == 0 ? .outside : .part(max(0, size - count)..<size)
        }
        guard let first = Int(ends[0]), first < size else { return .outside }
        let last = ends[1].isEmpty ? size - 1 : min(Int(ends[1]) ?? size - 1, size - 1)
        return last < first ? .whole : .part(first..<(last + 1))
    }
}
