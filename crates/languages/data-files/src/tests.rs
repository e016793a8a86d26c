use std::io::{Cursor, Write as _};

use hyperscale_charset::{DecodeError, Encoding};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn table(bytes: &[u8], options: &Options) -> Result<(Table, Vec<Vec<String>>), ReadError> {
    let mut rows = Vec::new();
    let table = read(bytes, options, &mut |row| {
        rows.push(row.iter().map(|value| (*value).to_owned()).collect());
        Ok(())
    })?;
    Ok((table, rows))
}

/// The header and the rows as `a/b c/d`, and the doubts.
#[track_caller]
fn shown(bytes: impl AsRef<[u8]>, options: &Options) -> (String, Vec<ReadWarning>) {
    let file = String::from_utf8_lossy(bytes.as_ref());
    let (table, rows) = table(bytes.as_ref(), options).unwrap_or_else(|e| panic!("{file:?}: {e}"));
    let lines: Vec<String> = [table.columns].iter().chain(&rows).map(|row| row.join("/")).collect();
    (lines.join(" "), table.warnings)
}

fn named(columns: &[&str]) -> Options {
    let columns = columns.iter().map(|name| (*name).to_owned()).collect();
    Options { columns: Some(columns), ..Options::default() }
}

#[test]
fn comments_above_a_single_column_are_not_its_header() {
    let read = |file: &str| shown(file.as_bytes(), &Options::default());

    assert_eq!(
        read("# Exported: 2026-05-01\n# Rows: 2\nuser\nann\nbob\n"),
        read("user\nann\nbob\n")
    );
}

#[test]
fn files_as_programs_save_them_give_the_rows_of_the_clean_file() {
    let forms = [
        "user,pw\nann,one\nbob,two",
        "user,pw\nann,one\nbob,two\n\u{1a}",
        "sep=,\nuser,pw\nann,one\nbob,two\n",
        "\"sep=,\"\nuser,pw\nann,one\nbob,two\n",
        "Test users,\n,\nuser,pw\nann,one\nbob,two\n",
        "Test users\nExported in May\n\nuser,pw\nann,one\nbob,two\n",
        "#TYPE System.Management.Automation.PSCustomObject\n\"user\",\"pw\"\n\"ann\",\"one\"\n\"bob\",\"two\"\n",
        "\n\nuser,pw\n,\nann,one\n  \n\"\",\"\"\nbob,two\n,\n,\n",
        "user,pw,\nann,one,\nbob,two,\n",
        "user,pw\nann,one,\nbob,two,\n",
        "user,pw,\nann,one\nbob,two\n",
        ",user,pw\n0,ann,one\n1,bob,two\n",
        ",,\n,Test users,\n,user,pw\n,ann,one\n,bob,two\n",
        "user, pw\nann, one\nbob, \"two\"\n",
        "user , pw\nann  , one\nbob  , two \n",
    ];
    for form in forms {
        for (delimiter, line_end) in [(",", "\n"), (";", "\r\n"), ("\t", "\r"), ("|", "\n")] {
            let file = form.replace(',', delimiter).replace('\n', line_end);
            let marked = format!("\u{feff}{file}");
            let utf_16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [file.as_bytes(), marked.as_bytes(), &utf_16] {
                let clean = ("user/pw ann/one bob/two".to_owned(), Vec::new());
                assert_eq!(shown(bytes, &Options::default()), clean, "{file:?}");
            }
        }
    }
}

#[test]
fn values_with_other_delimiters_stay_whole() {
    for (file, wanted) in [
        ("item;price\ntea;1,5\njam;2,5\n", "item/price tea/1,5 jam/2,5"),
        ("id,tags\n1,a;b\n2,c;d\n", "id/tags 1/a;b 2/c;d"),
        ("User Agent\nA (X11; Linux)\nB (X11; BSD)\n", "User Agent A (X11; Linux) B (X11; BSD)"),
        ("note\nnote\n\"\"\nb\n", "note note  b"),
        ("Users, May\n\nuser;pw;pin\nann;one;1\nbob;two;2\n", "user/pw/pin ann/one/1 bob/two/2"),
    ] {
        assert_eq!(shown(file, &Options::default()), (wanted.to_owned(), Vec::new()));
    }
    assert_eq!(shown("a;b\nc;d\n", &named(&["pair"])).0, "pair a;b c;d");
}

#[test]
fn a_possible_misreading_gives_a_warning_with_its_line() {
    let rows: [(&[u8], &str, ReadWarning); 10] = [
        (b"a,b\n1, x\n", "a/b 1/ x", ReadWarning::Spaces { line: 2 }),
        (
            b"a,b\n1,x\n\xef\xbb\xbfa,b\n2,y\n",
            "a/b 1/x 2/y",
            ReadWarning::RepeatedHeader { line: 3 },
        ),
        (b"a,b\n,kg\nx,1\ny,2\n", "a/b /kg x/1 y/2", ReadWarning::Units { line: 2 }),
        (b"a,b\n--,---\nx,y\n", "a/b --/--- x/y", ReadWarning::Units { line: 2 }),
        (b"a,b\nStaff,\n,\nx,y\n", "a/b Staff/ x/y", ReadWarning::Units { line: 2 }),
        (b"name\nDoe,Jo\nRoe,Al\n", "Doe/Jo Roe/Al", ReadWarning::Title { line: 1 }),
        (b"a,b\nx,1\nTotal,1\n", "a/b x/1 Total/1", ReadWarning::Footer { line: 3 }),
        (b"a,b\nx,1\n,\nby Ann,\n", "a/b x/1 by Ann/", ReadWarning::Footer { line: 4 }),
        (b"a,b\nx,\"1\ny,2\"\n", "a/b x/1\ny,2", ReadWarning::RowsInQuotes { line: 2 }),
        (
            b"tags\na;b\nc;d\n",
            "tags a;b c;d",
            ReadWarning::Delimiter { line: 2, chosen: b',', other: b';' },
        ),
    ];
    for (file, wanted, doubt) in rows {
        assert_eq!(shown(file, &Options::default()), (wanted.to_owned(), vec![doubt]));
    }
}

#[test]
fn an_ambiguous_file_is_refused_with_its_line() {
    let duplicate = ReadError::Duplicate { line: 1, name: "a".to_owned(), first: 1, second: 3 };
    for (file, wanted) in [
        ("user,pw\nann,\"x9k\nbob,two\ncyd,three\n", ReadError::OpenQuote { line: 2 }),
        ("user,pw\nann,\"x\nbob,\"two\"\n", ReadError::AfterQuote { line: 2, end: 3 }),
        ("a,b\r\n\"1\r\n\",2\r\n3\r\n", ReadError::Width { line: 4, found: 1, expected: 2 }),
        ("a;b\n1;2\n3\n", ReadError::Width { line: 3, found: 1, expected: 2 }),
        ("a,b\n1,2\nDoe, Jane,\n", ReadError::Width { line: 3, found: 3, expected: 2 }),
        ("a,b\nx,y,z\nu,v,w\n", ReadError::Width { line: 2, found: 3, expected: 2 }),
        ("a,,c\n1,2,3\n4,5,6\n", ReadError::Unnamed { line: 2, column: 2 }),
        ("a,b,a\n1,2,3\n", duplicate),
        ("user,pw\nann,o\0ne\n", ReadError::NotText(DecodeError::ZeroByte { line: 2 })),
    ] {
        assert_eq!(table(file.as_bytes(), &Options::default()).unwrap_err(), wanted, "{file:?}");
    }
}

#[test]
fn the_plain_csv_of_excel_needs_its_encoding() {
    let file = b"user;city\r\nann;Bonn\r\nzo\xeb;K\xf6ln\r\n";
    let western = Options { encoding: Encoding::named("windows-1252"), ..Options::default() };

    let refusal = table(file, &Options::default()).unwrap_err();

    assert_eq!(refusal, ReadError::Encoding { line: 3, encoding: Encoding::UTF_8 });
    assert_eq!(shown(file, &western), ("user/city ann/Bonn zoë/Köln".to_owned(), Vec::new()));
}

#[test]
fn with_columns_a_header_row_is_not_data() {
    let options = named(&["user", "pw"]);
    let one = || "user/pw ann/one".to_owned();

    assert_eq!(shown("sep=;\nann;one\n", &options), (one(), Vec::new()));
    let doubts = vec![ReadWarning::GivenHeader { line: 2 }];
    assert_eq!(shown("Users;\nUser;PW\nann;one\n", &options), (one(), doubts));
    let swapped = table(b"pw,user\none,ann\n", &options);
    assert_eq!(swapped.unwrap_err(), ReadError::OtherOrder { line: 1 });
    assert_eq!(
        shown("user,pw\n", &Options { skip: Some(0), ..options.clone() }).0,
        "user/pw user/pw"
    );
    assert_eq!(shown("a,b\nann,one\n", &Options { skip: Some(1), ..options }).0, one());
}

#[test]
fn the_detected_format_is_described() {
    let (table, _) = table(b"Users;;\n\n;a; b\n0;1;2\n;;\n1;3;4\n", &Options::default()).unwrap();

    assert_eq!(
        table.detected.to_string(),
        "CSV in UTF-8, delimiter \";\", header in line 3, 1 title row skipped, 1 empty row skipped, \
         unnamed column 1 skipped"
    );
}

/// A workbook with the XML rows of each sheet. Styles: 1 is a postal code, 2 a date, 3 a price.
fn workbook(sheets: &[&str]) -> Vec<u8> {
    const OFFICE: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let mut put = |name: &str, xml: String| {
        archive.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(xml.as_bytes()).unwrap();
    };
    let link = |id: usize, kind: &str, to: &str| {
        format!(r#"<Relationship Id="r{id}" Type="{OFFICE}/{kind}" Target="{to}"/>"#)
    };
    let (mut names, mut links) = (String::new(), String::new());
    for (id, rows) in sheets.iter().enumerate() {
        names += &format!(r#"<sheet name="S{id}" sheetId="{id}" r:id="r{id}"/>"#);
        links += &link(id, "worksheet", &format!("worksheets/{id}.xml"));
        let sheet = format!("<worksheet><sheetData>{rows}</sheetData></worksheet>");
        put(&format!("xl/worksheets/{id}.xml"), sheet);
    }
    let main = link(0, "officeDocument", "xl/workbook.xml");
    put("_rels/.rels", format!("<Relationships>{main}</Relationships>"));
    put("xl/_rels/workbook.xml.rels", format!("<Relationships>{links}</Relationships>"));
    let list = format!(r#"<workbook xmlns:r="{OFFICE}"><sheets>{names}</sheets></workbook>"#);
    put("xl/workbook.xml", list);
    let styles = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="00000"/></numFmts>
        <cellXfs><xf numFmtId="0"/><xf numFmtId="164"/><xf numFmtId="14"/><xf numFmtId="2"/></cellXfs>
        </styleSheet>"#;
    put("xl/styles.xml", styles.to_owned());
    archive.finish().unwrap().into_inner()
}

fn texts(line: usize, texts: &[&str]) -> String {
    let cell = |text: &&str| format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#);
    format!(r#"<row r="{line}">{}</row>"#, texts.iter().map(cell).collect::<String>())
}

#[test]
fn cells_of_a_workbook_are_read_as_they_were_typed() {
    let rows = texts(1, &["Test users"])
        + &texts(3, &["id", "zip", "born", "price", "sum", "note"])
        + r#"<row r="4"><c><v>123456789012345</v></c><c s="1"><v>1234</v></c><c s="2"><v>45292</v></c>
           <c s="3"><v>1.5</v></c><c><f>0.1+0.2</f><v>0.30000000000000004</v></c></row>"#;
    let file = workbook(&["", &rows, &texts(1, &["other"])]);

    let (text, doubts) = shown(&file, &Options::default());

    assert_eq!(text, "id/zip/born/price/sum/note 123456789012345/01234/2024-01-01/1.50/0.3/");
    assert_eq!(doubts, [ReadWarning::Sheets { sheet: "S1".to_owned() }]);
    let third = Options { sheet: Some("S2".to_owned()), ..Options::default() };
    assert_eq!(shown(&file, &third), ("other".to_owned(), Vec::new()));
}

#[test]
fn a_cell_without_a_true_value_is_refused_by_its_address() {
    let cell = || "B2".to_owned();
    for (xml, wanted) in [
        (r#"><v>4.11111111111111E+18</v>"#, ReadError::Rounded { cell: cell() }),
        (r#" t="e"><v>#N/A</v>"#, ReadError::CellError { cell: cell(), error: "#N/A".to_owned() }),
        ("><f>A2+1</f><v></v>", ReadError::Formula { cell: cell() }),
    ] {
        let rows = texts(1, &["a", "b"]) + &format!("<row><c><v>1</v></c><c{xml}</c></row>");

        assert_eq!(table(&workbook(&[&rows]), &Options::default()).unwrap_err(), wanted);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn what_the_csv_crate_writes_is_read_back(
        rows in prop::collection::vec(("[x-z1][ ,;\t|\"\r\na-cé]{0,5}", "[ ,;\t|\"\r\na-cé]{0,5}"), 1..8),
        delimiter in prop::sample::select(b",;\t|".as_slice()),
    ) {
        let mut writer = csv::WriterBuilder::new().delimiter(delimiter).from_writer(Vec::new());
        let rows: Vec<Vec<String>> = rows.into_iter().map(|(a, b)| vec![a, b]).collect();
        writer.write_record(["first", "second"]).unwrap();
        rows.iter().for_each(|row| writer.write_record(row).unwrap());

        let (table, found) = table(&writer.into_inner().unwrap(), &Options::default()).unwrap();

        prop_assert_eq!(table.columns, ["first", "second"]);
        prop_assert_eq!(found, rows);
    }

    #[test]
    fn any_text_gives_whole_rows_or_an_error(
        file in "(sep=.\n)?[ ,;\t\"\r\n#a1é\u{feff}]{0,40}",
        has_columns: bool,
        skip in prop::option::of(0usize..3),
    ) {
        let options = if has_columns { named(&["a", "é"]) } else { Options::default() };

        if let Ok((table, rows)) = table(file.as_bytes(), &Options { skip, ..options }) {
            prop_assert!(rows.iter().all(|row| row.len() == table.columns.len()));
        }
    }
}
