// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication

extension MeshWrite {
    /// Returns a copy of the write that also gets the next receipt number from the server.
    ///
    /// - Parameter series: the name of the sequence of numbers to draw from.
    public func numbered(in series: String) -> MeshWrite {
        var write = self
        write.series = series
        return write
    }

    /// The series' part of the idempotency hash, so that a retry cannot change the series.
    var seriesFingerprint: String { series.map { "[\($0)]" } ?? "" }

    func validatedSeries() throws(MeshError) -> String? {
        guard let series else { return nil }
        guard case .put = operation else {
            throw MeshError(.badSeries, "only a put takes a series")
        }
        guard Name.isValid(series) else {
            throw MeshError(
                .badSeries,
                "'\(series)' is not a valid series; use a letter or digit, then up to 62 letters, digits, '.', '_' and '-'"
            )
        }
        return series
    }
}

extension ReceiptNumber {
    init(_ serial: SerialNumber) { self.init(series: serial.series, number: serial.number) }
}
