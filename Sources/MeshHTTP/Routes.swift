// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshCore
@_exported public import MeshHTTPServer
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// The resources of the API, one property each. An entry of `RouteTable` receives this value and
/// calls its resource: `{ try $0.tokens.list($1) }`.
struct Routes: Sendable {
    let node: MeshNode
    let feeds: Allowance
    let meter: RequestMeter
    /// Whether `http.legacy` is set.
    let isLegacy: Bool
    var store: Store { node.store }
    var fleet: FleetResource { FleetResource(node: node) }
    var namespaces: NamespaceResource { NamespaceResource(service: node.namespaces) }
    var metrics: MetricsResource { MetricsResource(fleet: node.fleet, meter: meter) }

    var records: RecordResource { RecordResource(records: node.records, changes: node.changes) }
    var writes: WriteResource {
        WriteResource(
            writer: node.records.writer, acknowledgements: acknowledgements, isLegacy: isLegacy)
    }
    var acknowledgements: AcknowledgementResource {
        AcknowledgementResource(
            acknowledger: node.records.acknowledger, node: node.certificate.node, isLegacy: isLegacy
        )
    }
    var changes: ChangeResource {
        ChangeResource(changes: node.changes, feeds: feeds, isLegacy: isLegacy)
    }
    var queries: QueryResource { QueryResource(queries: node.queries, feeds: feeds) }
    var sql: SQLResource { SQLResource(statements: node.queries.sql) }
    var schemas: SchemaResource { SchemaResource(schemas: node.records.schemas) }
    var indexes: IndexResource { IndexResource(indexes: node.queries.indexes) }
    var tokens: TokenResource { TokenResource(tokens: node.trust.tokens) }
    var enrolments: EnrolmentResource { EnrolmentResource(enrolments: node.trust.enrolments) }
    var revocations: RevocationResource { RevocationResource(revocations: node.trust.revocations) }
    var root: RootResource { RootResource(root: node.trust.root) }
    var channels: ChannelResource { ChannelResource(content: node.content) }
    var releases: ReleaseResource { ReleaseResource(content: node.content) }
    var servers: ServerResource { ServerResource(node: node) }

    static func subject(_ text: String) throws -> String { try Call.subject(text) }

    static func plain(_ text: String, type: String = "text/plain") -> Response {
        .plain(text, type: type)
    }

    static func json(
        _ value: some Encodable, status: HTTPResponseStatus = .ok, headers: Fields = [:]
    ) throws -> Response { try .json(value, status: status, headers: headers) }

    static func json(_ write: (inout JSONWriter) -> Void) -> Response { .json(write) }

    static func json(
        bytes: ByteBuffer, status: HTTPResponseStatus = .ok, headers: Fields = [:]
    ) -> Response { .json(bytes: bytes, status: status, headers: headers) }

    static func answer(_ problem: Problem) -> Response { Response(error: problem) }

    static func answer(_ error: any Error) -> Response { Response(error: error) }

    func body(_ request: Request, upTo limit: Int) throws -> [UInt8] {
        try request.body(upTo: limit)
    }

    /// The site that a request names.
    static func site(_ name: String?) throws -> String? { try Call.site(name) }
}

extension BodyLimit {
    /// A document that is signed elsewhere, or what an operator sends.
    static let document = Self(
        bytes: max(
            65_536, RootDocument.carriedBytesMax, Revocation.byteCountMax,
            Certificate.byteCountMax, PolicyDocument.byteCountMax), seconds: 10)
    /// The value of a record.
    static let record = Self(bytes: Record.bodyBytesMax, seconds: 10)
    /// Text may stand escaped, and base64 is longer than its bytes.
    static let batch = Self(bytes: 4 * CommitHeader.recordBytesMax, seconds: 10)
    /// A part of what is published.
    static let publication = Self(bytes: ReleaseResource.bodyBytesMax, seconds: 120)
}
