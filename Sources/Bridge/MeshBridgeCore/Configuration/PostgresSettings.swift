// SPDX-License-Identifier: Apache-2.0

package struct PostgresSettings: Sendable {
    /// A libpq connection URI.
    package let url: String
    package let credentials: Credentials
    package let schema: String
    package let columns: [TypedColumn]
    private let table: Template<Route.Variable>

    init(_ section: inout Section) throws {
        url = try section.required("url", parse: Self.url)
        credentials = try Credentials(&section)
        schema = try section.text("schema") ?? "public"
        columns = try section.section("columns") { try TypedColumn.read(&$0) } ?? []
        table = try section.required("table", default: "{namespace}") { text in
            let template = try Template<Route.Variable>(text)
            guard template.variables.allSatisfy({ $0 == .namespace }) else {
                throw BridgeError("can contain only the variable {namespace}")
            }
            return template
        }
    }

    static func url(_ url: String) throws -> String {
        guard url.hasPrefix("postgresql://") || url.hasPrefix("postgres://") else {
            throw BridgeError("must be postgresql://USER@HOST:PORT/DATABASE")
        }
        let authority = url.drop { $0 != "/" }.dropFirst(2).prefix { $0 != "/" }
        let user = authority.contains("@") ? authority.prefix { $0 != "@" } : ""
        guard !user.contains(":"), !url.contains("password=") else {
            throw BridgeError("must not contain a password; use password_file")
        }
        return url
    }

    package func table(for namespace: String) -> String { table.render { _ in namespace } }
}
