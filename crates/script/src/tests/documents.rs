//! Selections and elements of `k6/html`.

use super::*;

#[test]
fn documents_are_searched_as_with_jquery() {
    let html = "<html><body><div id=a class='x y'><p>One</p><p data-my-key=7>Two <b>bold</b></p></div>\
        <form action=/go method=post><input name=u value=ann><input type=checkbox name=c checked=checked>\
        <select name=s><option value=1>a<option value=2 selected>b</select><select name=m multiple><option selected>m1<option selected>m2</select><button type=submit name=b value=ok></form>";
    let rows = [
        ("doc.find('p').size()", "2"),
        ("doc.find('p').last().text()", "\"Two bold\""),
        ("doc.find('p').eq(1).data('myKey')", "7"),
        ("doc.find('b').closest('div').attr('id')", "\"a\""),
        ("doc.find('b').parents().size()", "4"),
        ("doc.find('p').first().next().html()", "\"Two <b>bold</b>\""),
        ("doc.find('.x').is('.y')", "true"),
        (
            "doc.find('div').children().map((at, one) => at + one.get(0).nodeName())",
            "[\"0p\",\"1p\"]",
        ),
        ("doc.find('form').serialize()", "\"c=on&m=m1&m=m2&s=2&u=ann\""),
        ("doc.find('p').not(':first-child').size()", "1"),
        ("doc.find('nothing').text()", "\"\""),
        ("parseHTML(`<p>it's<br>&lt;</p>`).find('p').html()", "\"it&#39;s<br/>&lt;\""),
    ];
    for (code, expected) in rows {
        let code = format!(
            "const {{ parseHTML }} = require('k6/html'), doc = parseHTML(`{html}`); return {code}"
        );
        assert_eq!(value(&code), expected, "{code}");
    }
    let submitted = format!(
        "const page = http.post('http://h/a/', `{html}`); const sent = page.submitForm({{ fields: {{ u: 'bob' }} }}); return [sent.url, sent.body]"
    );
    assert_eq!(value(&submitted), r#"["http://h/go","b=ok&c=on&m=%5Bm1+m2%5D&s=2&u=bob"]"#);
}

#[test]
fn element_methods_match_k6() {
    let html = "<body><a id=a class='x  y' href='http://u:p@h.example:81/p/q?a=1#f' rel='me no'>T <b>x</b></a><a id=r href=/rel?x>R</a>\
        <form id=f action=/go method=POST name=n><input id=i name=u value=bob checked><label id=l for=i>L</label>\
        <select id=s name=s><option value=a>A<option id=o value=b selected disabled>B</select><textarea id=t>x</textarea><button id=b>C</button></form>";
    let rows = [
        (
            "a",
            "[e.text(), e.href(), e.pathname(), e.search(), e.host(), e.hostname(), e.port(), e.protocol(), e.hash(), e.origin(), e.username()]",
            r##"["T x","http://u:p@h.example:81/p/q?a=1#f","/p/q","?a=1","h.example:81","h.example","81","http","#f","http://h.example:81","u"]"##,
        ),
        (
            "a",
            "[e.id(), e.className(), e.classList(), e.relList(), e.nodeName(), e.nodeType(), e.nodeValue(), String(e)]",
            r#"["a","x  y",["x","y"],["me","no"],"a",1,null,"http://u:p@h.example:81/p/q?a=1#f"]"#,
        ),
        (
            "a",
            "[e.childNodes().map((one) => one.nodeName()), e.firstChild().nodeValue(), e.firstElementChild().innerHTML(), e.lastChild().nodeName()]",
            r##"[["#text","b"],"T ","x","b"]"##,
        ),
        (
            "a",
            "[e.parentElement().nodeName(), e.nextElementSibling().id(), e.previousElementSibling(), e.nextSibling().previousSibling().isSameNode(e)]",
            r#"["body","r",null,true]"#,
        ),
        ("r", "[e.pathname(), e.search(), e.host(), e.protocol()]", r#"["/rel","?x","",":"]"#),
        (
            "f",
            "[e.action(), e.method(), e.name(), e.length(), e.querySelector('option').value(), e.querySelectorAll('option').length]",
            r#"["/go","post","n",4,"a",2]"#,
        ),
        (
            "i",
            "[e.name(), e.value(), e.type(), e.checked(), e.disabled(), e.form().id(), e.labels()[0].id(), e.formMethod()]",
            r#"["u","bob","text",true,false,"f","l","post"]"#,
        ),
        (
            "s",
            "[e.options().length, e.selectedIndex(), e.value(), e.type(), e.selectedOptions()[0].disabled()]",
            r#"[2,1,"b","select",true]"#,
        ),
        (
            "o",
            "[e.index(), e.text(), e.selected(), e.matches('option'), e.getElementsByTagName('b').length]",
            r#"[1,"B",true,true,0]"#,
        ),
        ("t", "[e.value(), e.type()]", r#"["x","textarea"]"#),
        ("b", "[e.value(), e.type()]", r#"["C","submit"]"#),
        ("l", "[e.htmlFor(), e.control().id(), e.getAttribute('none')]", r#"["i","i",null]"#),
    ];
    for (id, code, expected) in rows {
        let code = format!(
            "let e; require('k6/html').parseHTML(`{html}`).find('#{id}').each((at, one) => {{ e = one }}); return {code}"
        );
        assert_eq!(value(&code), expected, "{code}");
    }
}
