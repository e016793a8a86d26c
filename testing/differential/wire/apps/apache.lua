-- The pages of the suite, for Apache's mod_lua.
local delay_microseconds = { ["/slow"] = 300000, ["/hang"] = 2500000 }

function handle(request)
    request:requestbody()
    request.usleep(delay_microseconds[request.uri] or 0)

    if request.uri == "/error" then
        request.status = 500
    elseif request.uri == "/close" then
        request.headers_out["Connection"] = "close"
    end
    request:puts("ok")
    return apache2.OK
end
