// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshHTTPServer

extension Request {
    /// Evaluates the preconditions of a GET or HEAD (RFC 9110, §13.2.2).
    ///
    /// - Returns: whether the response is 304.
    /// - Throws: a 412 problem if `If-Match` names other versions.
    func isNotModified(_ tag: String) throws -> Bool {
        let known: TagList? = headers[.ifNoneMatch].flatMap { TagList($0) }
        if known == nil, headers.has(.ifNoneMatch) { throw Problem.badIfNoneMatch }
        if let field = headers[.ifMatch] {
            guard let wanted = TagList(field) else { throw Problem.badIfMatch }
            if case .tags(let tags) = wanted,
                !tags.contains(where: { !$0.isWeak && $0.text == tag })
            {
                throw Problem(
                    .preconditionFailed,
                    "the current version is \(tag), which If-Match does not name")
            }
        }
        return known?.contains(tag) ?? false
    }
}
