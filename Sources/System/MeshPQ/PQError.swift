// SPDX-License-Identifier: Apache-2.0

/// An error response from PostgreSQL, or a failure of the connection.
package struct PQError: Error, CustomStringConvertible {
    /// It leaves out the error's detail, which can quote stored values.
    package let message: String
    /// Empty unless the server sent the error.
    package var sqlState: String = ""
    /// Whether the connection must be dropped. A COMMIT in flight then has an unknown outcome.
    package var endsSession: Bool = true
    package var isTimeout: Bool = false

    package var description: String { "PostgreSQL: \(message)" }
}
