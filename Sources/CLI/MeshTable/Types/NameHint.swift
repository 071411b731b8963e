// SPDX-License-Identifier: Apache-2.0

/// What the name of a column says about its values. It matters only where the cells have two
/// readings, as `10115` and `1.10` do.
enum NameHint {
    case code, amount, date

    private static let codes: Set<String> = [
        "zip", "zipcode", "postcode", "postal", "plz", "postleitzahl", "phone", "telephone", "tel",
        "telefon", "téléphone", "teléfono", "telefono", "fax", "ean", "gtin", "upc", "isbn",
        "barcode", "version", "firmware", "ip", "country",
    ]
    private static let amounts: Set<String> = [
        "price", "cost", "amount", "total", "net", "gross", "sale", "sales", "balance", "qty",
        "quantity", "count", "stock", "weight", "preis", "betrag", "menge", "bestand", "gewicht",
        "prix", "montant", "precio", "importe", "prezzo", "prijs", "preço", "pris", "cena",
    ]
    private static let dates: Set<String> = [
        "fecha", "day", "since", "until", "due", "expires", "expiry", "created", "updated",
    ]

    /// Fails for a name that gives no hint or contradicts itself, such as `phone sales`.
    init?(_ name: String) {
        let words = Self.words(in: name)
        let isDate = words.contains {
            Self.dates.contains($0) || $0.hasSuffix("date") || $0.hasSuffix("datum")
        }
        let isCode = words.contains(where: Self.codes.contains)
        guard isDate || isCode != words.contains(where: Self.amounts.contains) else { return nil }
        self = isDate ? .date : isCode ? .code : .amount
    }

    /// An identifier is text where it is the key, so it must be text where it refers to one. The
    /// other words, as in `price_id`, only say what it identifies.
    static func isIdentifier(_ name: String) -> Bool {
        let words: [String] = Self.words(in: name)
        return words.first == "id" || words.last == "id" || words.last == "sku"
    }

    /// Splits both `unit_price` and `unitPrice`.
    private static func words(in name: String) -> [String] {
        var spaced = ""
        for letter in name {
            if letter.isUppercase, spaced.last?.isLowercase == true { spaced.append(" ") }
            spaced.append(letter)
        }
        return spaced.lowercased().split { !$0.isLetter }.map(String.init)
    }
}
