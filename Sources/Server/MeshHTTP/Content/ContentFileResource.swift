// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshBasics
internal import MeshContent
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Serves `/content/CHANNEL/PATH`. A channel is a named series of releases of published files.
///
/// Bytes are copied and then verified. `sendfile` would pass on changes made during the transfer.
struct ContentFileResource {
    let content: ContentService

    /// Serves a file, with conditional and range requests (RFC 9110, §13 and §14).
    ///
    /// The response is immediate unless the file has to be verified first.
    func get(_ request: Request) throws -> HandlerResult {
        let path = request.path
        guard let decoded = path.percentDecoded, !decoded.utf8.contains(0) else {
            throw Problem(.badPath, "the path has a malformed percent escape")
        }
        let parts = decoded.dropFirst("/content/".count)
            .split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let isStillServed: @Sendable () -> Bool = content.watchServed()
        guard let channel = content.served[String(parts.first ?? "")] else {
            throw Problem.notFound(
                "this server serves no release of '\(parts.first ?? "")'; see 'meshctl content status'"
            )
        }
        let name = parts.count == 2 ? String(parts[1]) : ""
        let isFolder = name.isEmpty || name.hasSuffix("/")
        // Relative links in a folder's index page need the trailing slash.
        if parts.count < 2 || (!isFolder && channel.active.file(name + "/index.html") != nil) {
            let query = request.query.isEmpty ? "" : "?\(request.query)"
            return .now(
                Response(status: .permanentRedirect, headers: [.location: "\(path)/\(query)"]))
        }
        let hash = request.query.isEmpty ? nil : request.parameter("hash")
        let (release, found) = try Self.find(name, isFolder: isFolder, hash: hash, in: channel)
        // A URL with a hash is cached as immutable, so it never gets a precompressed variant.
        let isPinned = hash == found.etag
        let chosen =
            isPinned
            ? (file: found, coding: nil, mayDiffer: false)
            : Self.variant(of: found, in: release, for: request)
        var fields: Fields = [
            .eTag: "\"\(chosen.file.etag)\"", .release: "\(release.number)", .acceptRanges: "bytes",
            .cacheControl: isPinned
                ? "private, max-age=31536000, immutable" : "no-cache",
        ]
        if chosen.mayDiffer { fields[.vary] = "Accept-Encoding" }
        if let coding = chosen.coding { fields[.contentEncoding] = coding }
        let reply = FileReply(
            file: chosen.file,
            mediaType: FileMediaType.of(found.path) ?? "application/octet-stream",
            fields: fields, request: request)
        do {
            let opened = try content.open(chosen.file)
            if opened.isVerified {
                var response: Response = try reply.response(from: opened)
                if let isIntact = opened.watch() {
                    response.isCurrent = { isStillServed() && isIntact() }
                }
                return .now(response)
            }
            return .later {
                do {
                    try await opened.verify()
                    return try reply.response(from: opened)
                } catch let error as ServedFileError { throw reply.problem(error) }
            }
        } catch let error as ServedFileError { throw reply.problem(error) }
    }

    /// A page that is already open may name a file of an earlier release, by its entity tag or by a
    /// fingerprinted path. Any other request is answered from the active release alone.
    private static func find(
        _ name: String, isFolder: Bool, hash: String?, in channel: ServedChannel
    ) throws -> (ServedRelease, ServedRelease.File) {
        let path = isFolder ? name + "index.html" : name
        // An unknown hash is ignored, because it may be an application's own cache buster.
        if let hash {
            for release in [channel.active] + channel.previous {
                guard let file = release.file(path) ?? fallback(for: name, in: release),
                    file.etag == hash
                        || codings.contains(where: { release.file(file.path + $1)?.etag == hash })
                else { continue }
                return (release, file)
            }
        }
        if let file = channel.active.file(path) { return (channel.active, file) }
        for release in channel.previous {
            if let file = release.file(path), Fingerprint.isPresent(in: path) {
                return (release, file)
            }
        }
        guard let page = fallback(for: name, in: channel.active) else {
            throw Problem.notFound("release \(channel.active.number) has no file '\(name)'")
        }
        return (channel.active, page)
    }

    /// The page for a route of a single-page app. A missing script or image stays a 404.
    private static func fallback(for path: String, in release: ServedRelease) -> ServedRelease.File?
    {
        FileMediaType.of(path) == nil ? release.file(FallbackPage.path) : nil
    }

    /// The content codings and file suffixes of precompressed variants, in order of preference.
    private static let codings = [("br", ".br"), ("zstd", ".zst"), ("gzip", ".gz")]

    /// Selects a precompressed variant that the client accepts, or else the file itself.
    private static func variant(
        of file: ServedRelease.File, in release: ServedRelease, for request: Request
    ) -> (file: ServedRelease.File, coding: String?, mayDiffer: Bool) {
        let variants = codings.compactMap { coding, suffix in
            release.file(file.path + suffix).map { (coding, $0) }
        }
        let field = request.headers[.acceptEncoding]
        let accepted = variants.first { !$1.isDamaged && Accept.includes($0, in: field) }
        return (accepted?.1 ?? file, accepted?.0, !variants.isEmpty)
    }
}

/// The response to a request for one file, once that file is open.
private struct FileReply: Sendable {
    let file: ServedRelease.File
    let mediaType: String
    let fields: Fields
    let request: Request

    func response(from opened: VerifiedFile) throws -> Response {
        if try request.isNotModified(file.etag) {
            return Response(status: .notModified, headers: fields)
        }
        var response = Response(status: .ok, headers: fields)
        response.headers[.contentType] = mediaType
        guard let range = response.selectRange(for: request, size: file.byteCount, tag: file.etag)
        else { return response }
        if range.count <= VerifiedFile.pieceBytes {
            response.body = .bytes(try opened.read(range))
        } else {
            // If corruption is found now, the connection closes short of the announced length.
            response.body = .stream { writer in
                try await opened.read(range) { try await writer.write($0) }
            }
        }
        return response
    }

    func problem(_ error: ServedFileError) -> Problem {
        switch error {
        case .damaged:
            Problem(
                .damaged,
                "'\(file.path)' is missing or modified on this server and is being repaired; retry, or use another server"
            )
        case .unavailable(let reason): Problem(.storage, "could not read '\(file.path)': \(reason)")
        }
    }
}
