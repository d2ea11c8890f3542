//! The records of TLS 1.3 once its handshake is over (RFC 8446 section 5). rustls allocates for every record and copies it twice; here a
//! record is opened where it lies, and sealed from the log's memory into the send. The ciphers are aws-lc's, and every key is made by rustls.

use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::kernel::KernelConnection;
use rustls::{AlertDescription, ConnectionTrafficSecrets, Error, ExtractedSecrets, InvalidMessage};

pub(super) const HEADER_BYTES: usize = 5;
/// Most plain bytes of a record.
pub(super) const RECORD_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
/// The types of records.
pub(super) const ALERT: u8 = 0x15;
pub(super) const HANDSHAKE: u8 = 0x16;
const DATA: u8 = 0x17;
/// The messages that may follow a handshake.
const NEW_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;
/// Records that one key seals at most; AES-GCM allows 2^24.5 (section 5.5). Tests meet the limit.
const RECORDS_MAX: u64 = if cfg!(test) { 3 } else { 1 << 24 };
/// A part from this size on gets records of its own, and is not copied.
const APART_BYTES: usize = 2 << 10;
/// Records without data that may follow each other. A peer that sends nothing else only keeps us busy.
const IDLE_RECORDS_MAX: u8 = 32;
/// Longest ticket with its header.
const MESSAGE_BYTES_MAX: usize = 128 << 10;

/// Of one direction.
struct Key {
    cipher: LessSafeKey,
    iv: [u8; NONCE_LEN],
    /// Of the next record.
    number: u64,
}

impl Key {
    fn new((number, secrets): (u64, ConnectionTrafficSecrets)) -> Result<Key, Error> {
        let (algorithm, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&CHACHA20_POLY1305, key, iv),
            _ => return Err(Error::EncryptError),
        };
        let cipher = LessSafeKey::new(UnboundKey::new(algorithm, key.as_ref()).map_err(|_| Error::EncryptError)?);
        Ok(Key { cipher, iv: iv.as_ref().try_into().map_err(|_| Error::EncryptError)?, number })
    }

    /// Each is given once.
    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = self.iv;
        nonce[NONCE_LEN - 8..].iter_mut().zip(self.number.to_be_bytes()).for_each(|(byte, with)| *byte ^= with);
        self.number += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}

/// Records on their way out. What lies behind them in `room` is of no account, and need not be cleared before it is written over.
pub(super) struct Out<'a> {
    pub(super) room: &'a mut Vec<u8>,
    pub(super) len: usize,
}

impl<'a> Out<'a> {
    pub(super) fn behind(room: &'a mut Vec<u8>) -> Self {
        Out { len: room.len(), room }
    }

    pub(super) fn take(&mut self, bytes: usize) -> &mut [u8] {
        self.len += bytes;
        self.room.resize(self.room.len().max(self.len), 0);
        &mut self.room[self.len - bytes..self.len]
    }
}

/// What a record has brought.
pub(super) enum Opened<'a> {
    Data(&'a [u8]),
    /// Nothing more comes.
    End,
}

/// Both directions of a connection.
pub(super) struct Records<Data> {
    schedule: KernelConnection<Data>,
    opening: Key,
    sealing: Key,
    is_client: bool,
    /// The beginning of a message that goes on in the next record.
    message: Vec<u8>,
    /// The peer wants a new key before the next data.
    owes_update: bool,
    idle_records: u8,
    /// What the peer is to be told of an error.
    alert: Option<AlertDescription>,
}

impl<Data> Records<Data> {
    pub(super) fn new(
        (keys, schedule): (ExtractedSecrets, KernelConnection<Data>),
        is_client: bool,
    ) -> Result<Self, Error> {
        let (opening, sealing) = (Key::new(keys.rx)?, Key::new(keys.tx)?);
        let (message, owes_update, idle_records, alert) = (Vec::new(), false, 0, None);
        Ok(Records { schedule, opening, sealing, is_client, message, owes_update, idle_records, alert })
    }

    /// Decrypts one whole record with its header, in place.
    pub(super) fn open<'a>(&mut self, record: &'a mut [u8]) -> Result<Opened<'a>, Error> {
        use AlertDescription::{BadRecordMac, CloseNotify, RecordOverflow, UnexpectedMessage, UserCanceled};
        let (header, sealed) = record.split_at_mut(HEADER_BYTES);
        if header[0] != DATA {
            return Err(self.refuse(UnexpectedMessage, InvalidMessage::InvalidContentType));
        } else if usize::from(u16::from_be_bytes([header[3], header[4]])) > RECORD_BYTES + 256 {
            return Err(self.refuse(RecordOverflow, Error::PeerSentOversizedRecord));
        }
        let nonce = self.opening.next_nonce();
        let Ok(plain) = self.opening.cipher.open_in_place(nonce, Aad::from(&*header), sealed) else {
            return Err(self.refuse(BadRecordMac, Error::DecryptError));
        };
        if plain.len() > RECORD_BYTES + 1 {
            return Err(self.refuse(RecordOverflow, Error::PeerSentOversizedRecord));
        }
        // Zeros behind the type are padding.
        let (kind, content) =
            plain.iter().rposition(|byte| *byte != 0).map_or((0, &[][..]), |at| (plain[at], &plain[..at]));
        self.idle_records = if kind == DATA && !content.is_empty() { 0 } else { self.idle_records.saturating_add(1) };
        match (kind, content) {
            _ if self.idle_records > IDLE_RECORDS_MAX => {}
            (HANDSHAKE, [_, ..]) => return self.take_messages(content).map(|()| Opened::Data(&[])),
            _ if !self.message.is_empty() => {}
            (DATA, _) => return Ok(Opened::Data(content)),
            (ALERT, [_, alert]) => {
                return match AlertDescription::from(*alert) {
                    CloseNotify => Ok(Opened::End),
                    // Java says so before it closes.
                    UserCanceled => Ok(Opened::Data(&[])),
                    alert => Err(Error::AlertReceived(alert)),
                };
            }
            _ => {}
        }
        Err(self.refuse(UnexpectedMessage, InvalidMessage::UnexpectedMessage("a record after the handshake")))
    }

    fn take_messages(&mut self, content: &[u8]) -> Result<(), Error> {
        self.message.extend_from_slice(content);
        while let [kind, high, middle, low, ref body @ ..] = self.message[..] {
            let len = u32::from_be_bytes([0, high, middle, low]) as usize;
            match (kind, len, body) {
                // No session is resumed by our clients.
                (NEW_TICKET, ..MESSAGE_BYTES_MAX, _) if self.is_client && body.len() >= len => {}
                (NEW_TICKET, ..MESSAGE_BYTES_MAX, _) if self.is_client => return Ok(()),
                (KEY_UPDATE, 1, []) => return Ok(()),
                // It ends its record, for the next has the new key.
                (KEY_UPDATE, 1, [is_asked @ (0 | 1)]) => {
                    self.owes_update |= *is_asked == 1;
                    self.opening = Key::new(self.schedule.update_rx_secret()?)?;
                }
                _ => {
                    let error = InvalidMessage::UnexpectedMessage("a message after the handshake");
                    return Err(self.refuse(AlertDescription::UnexpectedMessage, error));
                }
            }
            self.message = self.message.split_off(4 + len);
        }
        Ok(())
    }

    fn refuse(&mut self, alert: AlertDescription, error: impl Into<Error>) -> Error {
        self.alert = Some(alert);
        error.into()
    }

    /// Appends the records that carry `parts`.
    pub(super) fn seal(&mut self, parts: &[impl AsRef<[u8]>], out: &mut Out<'_>) -> Result<(), Error> {
        let room = |len: usize| len + (len / RECORD_BYTES + 2) * (HEADER_BYTES + 1 + TAG_BYTES);
        let most = out.len + parts.iter().map(|part| room(part.as_ref().len())).sum::<usize>();
        out.room.reserve_exact(most.saturating_sub(out.room.len()));
        let mut shared = Vec::new();
        for part in parts.iter().map(AsRef::as_ref) {
            let is_apart = part.len() >= APART_BYTES || parts.len() == 1;
            if is_apart || shared.len() + part.len() > RECORD_BYTES {
                self.seal_data(&shared, out)?;
                shared.clear();
            }
            if is_apart {
                self.seal_data(part, out)?;
            } else {
                shared.extend_from_slice(part);
            }
        }
        self.seal_data(&shared, out)
    }

    fn seal_data(&mut self, data: &[u8], out: &mut Out<'_>) -> Result<(), Error> {
        for content in data.chunks(RECORD_BYTES) {
            if std::mem::take(&mut self.owes_update) || self.sealing.number + 1 >= RECORDS_MAX {
                self.seal_record(HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, 0], out)?;
                self.sealing = Key::new(self.schedule.update_tx_secret()?)?;
            }
            self.seal_record(DATA, content, out)?;
        }
        Ok(())
    }

    /// Appends the alert for the error that there has been, if it has one.
    pub(super) fn seal_alert(&mut self, out: &mut Out<'_>) {
        const FATAL: u8 = 2;
        if let Some(alert) = self.alert.take() {
            let _ = self.seal_record(ALERT, &[FATAL, alert.into()], out);
        }
    }

    fn seal_record(&mut self, kind: u8, content: &[u8], out: &mut Out<'_>) -> Result<(), Error> {
        let len = content.len() + 1 + TAG_BYTES;
        let [high, low] = (len as u16).to_be_bytes();
        let header = [DATA, 3, 3, high, low];
        out.take(HEADER_BYTES).copy_from_slice(&header);
        let (sealed, rest) = out.take(len).split_at_mut(content.len());
        let nonce = self.sealing.next_nonce();
        let done =
            self.sealing.cipher.seal_out_of_place_scatter(nonce, Aad::from(header), content, sealed, &[kind], rest);
        done.map_err(|_| Error::EncryptError)
    }
}

#[cfg(test)]
impl<Data> Records<Data> {
    /// A record of any type and content.
    pub(super) fn forge(&mut self, kind: u8, content: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        self.seal_record(kind, content, &mut Out::behind(&mut out)).unwrap();
        out
    }
}
