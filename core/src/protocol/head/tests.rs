use super::*;

fn head() -> Head {
    Head {
        command: Command::Data,
        direction: Direction::ToSlot,
        hit: HitKey::from_bytes([7; 16]),
        attach: Attach(3),
        attempt: Attempt(9),
    }
}

fn bytes() -> Vec<u8> {
    head().to_bytes().to_vec()
}

fn with_byte(at: usize, value: u8) -> Result<Head, MessageError> {
    let mut bytes = bytes();
    bytes[at] = value;
    Head::peek(&bytes)
}

#[test]
fn a_written_head_parses() {
    assert_eq!(bytes().len(), HEAD_BYTES);
    assert_eq!(Head::peek(&bytes()), Ok(head()));
}

#[test]
fn a_part_of_a_head_is_too_short() {
    for length in 0..HEAD_BYTES {
        assert_eq!(Head::peek(&bytes()[..length]), Err(MessageError::Short(length)));
    }
}

#[test]
fn foreign_and_oversized_frames_are_refused() {
    assert_eq!(with_byte(0, b'X'), Err(MessageError::Magic(*b"XH")));
    assert_eq!(with_byte(2, 1), Err(MessageError::Version(1)));
    let large = vec![0; FRAME_BYTES_MAX + 1];
    assert_eq!(Head::peek(&large), Err(MessageError::TooLarge(large.len())));
}

#[test]
fn an_unknown_command_of_a_hit_can_be_routed() {
    let command = Command::Unknown(0x3f);
    assert_eq!(with_byte(3, 0x3f), Ok(Head { command, ..head() }));
    assert!(command.is_routed() && !Command::Unknown(0x40).is_routed());
    assert_eq!(with_byte(6, 1), Ok(head()), "reserved for later versions");
}

#[test]
fn every_command_has_its_own_number() {
    for command in Command::ALL {
        assert_eq!(Command::from_number(command.number()), *command);
    }
}
