// SPDX-License-Identifier: Apache-2.0

import CRabbitMQ

typealias AMQPFields = [String: AMQPField]

/// A value in a table of arguments or properties.
enum AMQPField {
    case text(String)
    case integer(Int32)
    case flag(Bool)
    case table(amqp_table_t)
}

extension Arena {
    func amqp(_ text: String) -> amqp_bytes_t { amqp(Array(text.utf8)) }
    func amqp(_ bytes: [UInt8]) -> amqp_bytes_t {
        amqp_bytes_t(len: bytes.count, bytes: copy(bytes))
    }

    func table(_ fields: AMQPFields) -> amqp_table_t {
        let entries = fields.map { amqp_table_entry_t(key: amqp($0.key), value: encode($0.value)) }
        return amqp_table_t(num_entries: Int32(entries.count), entries: array(entries))
    }

    private func encode(_ field: AMQPField) -> amqp_field_value_t {
        switch field {
        case .text(let text): .init(kind: UInt8(ascii: "S"), value: .init(bytes: amqp(text)))
        case .integer(let number): .init(kind: UInt8(ascii: "I"), value: .init(i32: number))
        case .flag(let flag): .init(kind: UInt8(ascii: "t"), value: .init(boolean: flag ? 1 : 0))
        case .table(let table): .init(kind: UInt8(ascii: "F"), value: .init(table: table))
        }
    }
}

extension amqp_bytes_t {
    var buffer: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: bytes, count: len) }
    var text: String { String(decoding: buffer, as: UTF8.self) }
}

extension amqp_table_t {
    var fields: UnsafeBufferPointer<amqp_table_entry_t> {
        UnsafeBufferPointer(start: entries, count: Int(num_entries))
    }
}

extension amqp_field_value_t {
    /// Nil unless the field is a string, an integer or a Boolean.
    var text: String? {
        switch Unicode.Scalar(kind) {
        case "S", "x": value.bytes.text
        case "t": value.boolean == 0 ? "false" : "true"
        case "b": "\(value.i8)"
        case "B": "\(value.u8)"
        case "s": "\(value.i16)"
        case "u": "\(value.u16)"
        case "I": "\(value.i32)"
        case "i": "\(value.u32)"
        case "l": "\(value.i64)"
        case "L", "T": "\(value.u64)"
        default: nil
        }
    }
}
