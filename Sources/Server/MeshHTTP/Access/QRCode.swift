// SPDX-License-Identifier: Apache-2.0

internal import CQRCode

/// QR codes, encoded by qrcodegen.
package enum QRCode {
    /// Scanners need a light border of this many modules.
    private static let quietZone: Int32 = 4

    /// The rows of modules, in which `1` is dark and `0` is light; nil if the text is too long.
    package static func rows(of text: String) -> [String]? {
        var scratch = [UInt8](repeating: 0, count: qrcodegen_bufferLength())
        var code: [UInt8] = scratch
        let fits: Bool = qrcodegen_encodeText(
            text, &scratch, &code, qrcodegen_Ecc_LOW, qrcodegen_VERSION_MIN, qrcodegen_VERSION_MAX,
            qrcodegen_Mask_AUTO, true)
        guard fits else { return nil }
        // The library reports modules outside the symbol as light.
        let span: Range<Int32> = (-quietZone)..<(qrcodegen_getSize(code) + quietZone)
        return span.map { y in
            String(span.map { x -> Character in qrcodegen_getModule(code, x, y) ? "1" : "0" })
        }
    }
}
