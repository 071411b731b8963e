// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshRules
internal import MeshStore

/// Parses the JSON of a `FeedRequest`. It can hold the progress of many logs, so no tree is built.
struct FeedRequestReader {
    private static let namesMax = 4096

    private(set) var namespaces: [String] = []
    private(set) var sites: [String] = []
    private(set) var prefix = ""
    private(set) var subscription = FeedSubscription()
    private var json: StrictJSON

    init(_ body: [UInt8]) throws {
        json = try StrictJSON(body)
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "namespaces": namespaces = try names()
            case "sites": sites = try names()
            case "prefix": prefix = try json.text()
            case "follow": subscription.follows = try json.bool()
            case "reset": subscription.wantsReset = try json.bool()
            case "erasures": subscription.wantsErasures = try json.bool()
            case "keyed": subscription.wantsErasedKeys = try json.bool()
            case "start":
                guard let start = FeedRequest.Start(rawValue: try json.text()) else {
                    throw json.failure("'start' must be 'snapshot' or 'now'")
                }
                subscription.skipsExisting = start == .now
            case "progress": try progress()
            default: throw json.failure("unknown member '\(name)'")
            }
        }
        try json.end()
    }

    private mutating func names() throws -> [String] {
        var (names, elements) = ([String](), try json.beginArray())
        while try json.nextElement(&elements, atMost: Self.namesMax) {
            names.append(try json.text())
        }
        return names
    }

    private mutating func progress() throws {
        if try json.isNull() { return }
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "cursor":
                if try json.isNull() { continue }
                let text = try json.text()
                guard let cursor = PagedCursor(text) else { throw Self.malformed("cursor", text) }
                subscription.cursor = cursor
            case "scopes": try scopes()
            default: throw json.failure("unknown member 'progress.\(name)'")
            }
        }
    }

    private mutating func scopes() throws {
        var scopes = try json.beginObject()
        while let name = try json.nextMember(&scopes) {
            guard let scope = Scope(name) else { throw Self.malformed("scope", name) }
            guard subscription.scopes.count < FeedSubscription.scopesMax else {
                throw MeshError(
                    .limit, "the progress has more than \(FeedSubscription.scopesMax) scopes")
            }
            var (progress, entries) = (ScopeProgress(filterHash: 0), try json.beginObject())
            while let entry = try json.nextMember(&entries) {
                guard progress.restore(entry, try json.text()) else {
                    throw Self.malformed("entry of \(scope)", entry)
                }
            }
            subscription.scopes[scope] = progress
        }
    }

    private static func malformed(_ part: String, _ text: String) -> MeshError {
        MeshError(
            .badCursor,
            "the progress has a malformed \(part): '\(text)'; send it as the pages gave it")
    }
}
